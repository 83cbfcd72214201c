//! `migration`: promotes new nodes, and finalizes a rolling migration from Apache ZooKeeper. Also reads the guidance that nodes add to `srvr`.
use crate::failure::Failure;
use crate::output::Output;
use crate::status::TIMEOUT;
use crate::target::Context;
use crate::terminal::Confirmation;
use client::zookeeper::four_letter_command;
use futures_util::future::join_all;
use serde_json::{Value, json};

/// Exists once the nodes have recorded a rolling migration.
const MIGRATION_ZNODE: &str = "/zookeeper/migration";
/// Exists until the migration is finalized.
const OPEN_ZNODE: &str = "/zookeeper/migration/open";

/// The arguments of `migration`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Migration {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Makes the nodes that run with --follow take over from the old ensemble
    Promote(crate::promote::Promote),
    /// Closes the rolling way back to Apache ZooKeeper; new sessions get random passwords
    Finalize {
        /// Finalizes although a server is down or still runs Apache ZooKeeper
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Migration {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        match self.action {
            Action::Promote(promote) => promote.run(context, out).await,
            Action::Finalize { force, confirmation } => finalize(context, out, force, confirmation).await,
        }
    }
}

async fn finalize(
    context: &mut Context,
    out: &mut Output,
    force: bool,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let paths = [MIGRATION_ZNODE.to_owned(), OPEN_ZNODE.to_owned()];
    let session = context.zookeeper().await?;
    session.synced_zxid().await?;
    match &session.stats(&paths).await?[..] {
        [Err(error), _] if error.is_missing() => {
            return Err(Failure::Missing("this ensemble is not in a rolling migration to Zoolog".to_owned()));
        }
        [_, Err(error)] if error.is_missing() => {
            return out.done("The migration is already finalized", &json!({"finalized": true}));
        }
        _ => {}
    }
    if !force {
        require_replaced(context).await?;
    }
    if !confirmation.yes {
        // The session would expire during the prompt.
        context.close().await;
    }
    confirmation.to("close the rolling way back to Apache ZooKeeper")?;
    for deleted in context.zookeeper().await?.delete(&paths[1..], None).await? {
        deleted?;
    }
    out.done("Finalized the migration", &json!({"finalized": true}))
}

async fn require_replaced(context: &Context) -> Result<(), Failure> {
    let (ensemble, access) = context.ensemble(TIMEOUT)?;
    let responses =
        join_all(ensemble.servers.iter().map(|server| four_letter_command(server, &access, "srvr"))).await;
    let reason = match Guidance::of(responses.iter().flatten()) {
        Some(guidance) if guidance.is_safe && guidance.stage.starts_with("replaced:") => return Ok(()),
        Some(Guidance { stage, next_step, .. }) => format!("the stage is {stage}. Next step: {next_step}"),
        None => "no node reports its stage".to_owned(),
    };
    Err(Failure::Failed(format!("the migration is incomplete: {reason}. To finalize anyway, add --force")))
}

/// What a node reports about a migration.
pub(crate) struct Guidance<'a> {
    stage: &'a str,
    is_safe: bool,
    next_step: &'a str,
    way_back: Option<&'a str>,
}

impl<'a> Guidance<'a> {
    /// The guidance in responses to `srvr`. If the nodes disagree, one that advises against continuing counts.
    pub(crate) fn of(responses: impl Iterator<Item = &'a String>) -> Option<Guidance<'a>> {
        responses.filter_map(|response| Guidance::parse(response)).min_by_key(|guidance| guidance.is_safe)
    }

    fn parse(response: &'a str) -> Option<Guidance<'a>> {
        let field = |name: &str| {
            response
                .lines()
                .find_map(|line| line.strip_prefix("Migration ")?.strip_prefix(name)?.strip_prefix(": "))
        };
        Some(Guidance {
            stage: field("stage")?,
            is_safe: field("safe to continue")? == "yes",
            next_step: field("next step")?,
            way_back: field("way back"),
        })
    }

    /// Adds the fields of `zoolog status`.
    pub(crate) fn add_to(&self, facts: &mut Value) {
        facts["migration_stage"] = self.stage.into();
        facts["safe_to_continue"] = self.is_safe.into();
        facts["next_step"] = self.next_step.into();
        facts["way_back"] = self.way_back.into();
    }
}
