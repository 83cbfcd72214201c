//! `bucket`: makes a running cluster the owner of its bucket, and lists the keys of its backups.
use crate::balance::items;
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use crate::terminal::Confirmation;
use serde_json::{Value, json};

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
    /// Lists the encryption keys that the retained backups need
    Keys,
}

impl Bucket {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = context.kafka()?;
        let Action::TakeOver { dry_run, allow_missing, confirmation } = self.action else {
            let keys: Vec<Value> =
                serde_json::from_slice(&kafka.backup_keys().await?).map_err(invalid_report)?;
            return out.show(&keys.iter().map(key_row).collect());
        };
        if !dry_run {
            confirmation
                .to("make this cluster the only one that can write to its bucket and delete from it")?;
        }
        let report =
            serde_json::from_slice(&kafka.take_over_bucket(dry_run, allow_missing).await?).map(Value::Object);
        let report = report.map_err(invalid_report)?;
        if out.is_json {
            out.json(&report)?;
        } else {
            print(out, &report)?;
        }
        if allow_missing || items(&report, "missing").is_empty() {
            return Ok(());
        }
        let advice = if report["applied"] == true {
            "some .meta objects cannot be rebuilt, and their segments stay unreadable. Restore the objects, or accept the \
             loss with --allow-missing"
        } else {
            "objects are missing, and nothing was changed. Check that the bucket is mounted, restore the objects, or accept \
             the loss with --allow-missing"
        };
        Err(Failure::Failed(advice.to_owned()))
    }
}

fn invalid_report(error: serde_json::Error) -> Failure {
    Failure::Failed(format!("the server's report is invalid: {error}"))
}

fn key_row(key: &Value) -> Value {
    json!({
        "key": key["id"].as_str().unwrap_or("unencrypted"),
        "current": key["is_current"],
        "position": key["position_in_file"],
        "backups": key["backups"],
        "newest": key["newest_ms"].as_i64().map(crate::time::format),
    })
}

fn print(out: &mut Output, report: &Value) -> Result<(), Failure> {
    let rebuilt = if report["applied"] == true {
        "segments whose .meta object was rebuilt"
    } else {
        "segments without a .meta object, which a take-over tries to rebuild"
    };
    for (field, heading) in [
        ("set_aside", "uploads of the abandoned history, which stay in the bucket"),
        ("replacements", "uploads that replace missing segments"),
        ("rebuilt", rebuilt),
        ("missing", "missing from the bucket"),
    ] {
        let lines = items(report, field).iter().filter_map(Value::as_str).map(|line| format!("  {line}"));
        for line in items(report, field).first().map(|_| heading.to_owned()).into_iter().chain(lines) {
            out.line(&[line.as_bytes()])?;
        }
    }
    let outcome = match (report["was_owner"] == true, report["applied"] == true) {
        (true, true) if report["had_moved"] == true => {
            "The move is confirmed. This cluster owns the bucket, and deletes objects again.".to_owned()
        }
        (true, false) if report["had_moved"] == true => {
            "This cluster owns the bucket, but has moved and deletes no objects.".to_owned()
        }
        (true, _) => "This cluster already owns the bucket.".to_owned(),
        (false, true) => {
            format!("This cluster now owns the bucket and writes history {}.", report["history"])
        }
        (false, false) => "This cluster does not own the bucket.".to_owned(),
    };
    out.line(&[outcome.as_bytes()])
}
