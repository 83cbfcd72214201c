//! `bucket`: makes a running cluster the owner of its bucket.
use crate::balance::items;
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use crate::terminal::Confirmation;
use serde_json::Value;

/// The arguments of `bucket`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Bucket {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Makes this cluster the bucket's owner after a restore or a move; the previous owner can no longer write
    TakeOver {
        /// Compares the cluster with the bucket, and changes nothing
        #[arg(long)]
        dry_run: bool,
        /// Gives up missing objects: replicas upload the records that they still have, and consumers skip the others
        #[arg(long)]
        allow_missing: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Bucket {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (Action::TakeOver { dry_run, allow_missing, confirmation }, kafka) =
            (self.action, context.kafka()?);
        if !dry_run {
            confirmation
                .to("make this cluster the only one that can write to its bucket and delete from it")?;
        }
        let report =
            serde_json::from_slice(&kafka.take_over_bucket(dry_run, allow_missing).await?).map(Value::Object);
        let report =
            report.map_err(|error| Failure::Failed(format!("the server's report is invalid: {error}")))?;
        if out.is_json {
            out.json(&report)?;
        } else {
            print(out, &report)?;
        }
        if allow_missing || items(&report, "missing").is_empty() {
            return Ok(());
        }
        let advice = "objects are missing, and nothing was changed. Check that the bucket is mounted, restore the \
                      objects, or accept the loss with --allow-missing";
        Err(Failure::Failed(advice.to_owned()))
    }
}

fn print(out: &mut Output, report: &Value) -> Result<(), Failure> {
    for (field, heading) in [
        ("set_aside", "uploads of the abandoned history, which stay in the bucket"),
        ("missing", "missing from the bucket"),
    ] {
        let lines = items(report, field).iter().filter_map(Value::as_str).map(|line| format!("  {line}"));
        for line in items(report, field).first().map(|_| heading.to_owned()).into_iter().chain(lines) {
            out.line(&[line.as_bytes()])?;
        }
    }
    let outcome = match (report["was_owner"] == true, report["applied"] == true) {
        (true, _) => "This cluster already owns the bucket.".to_owned(),
        (false, true) => {
            format!("This cluster now owns the bucket and writes history {}.", report["history"])
        }
        (false, false) => "This cluster does not own the bucket.".to_owned(),
    };
    out.line(&[outcome.as_bytes()])
}
