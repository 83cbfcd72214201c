//! `migration`: promotes new nodes, and finalizes a rolling migration from Apache ZooKeeper. Also reads the guidance that nodes add to `srvr`.
use crate::failure::Failure;
use crate::output::Output;
use crate::status::TIMEOUT;
use crate::target::Context;
use crate::terminal::Confirmation;
use client::zookeeper::four_letter_command;
use client::zookeeper::srvr::{ApacheServer, parse_zxid};
use futures_util::future::join_all;
use net::Address;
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
    /// The nodes of a promotion are no cluster yet, so they have no quorum. That command reads the problem of each.
    pub(crate) fn is_promotion(&self) -> bool {
        matches!(self.action, Action::Promote(_))
    }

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
    let responses = responses.iter().map(|response| response.as_deref().unwrap_or_default());
    let reason = match Guidance::of(&ensemble.servers.iter().zip(responses).collect::<Vec<_>>()) {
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
    next_step: String,
    way_back: Option<&'a str>,
    /// The least zxid of an Apache server that has the writes of the nodes.
    minimum_zxid: Option<i64>,
}

impl<'a> Guidance<'a> {
    /// The guidance in the servers' responses to `srvr`; an unreachable server has an empty one. If the nodes disagree, one that advises
    /// against continuing counts, preferably with other advice than to wait. Their advice can be a few seconds old, so it also must match every response.
    pub(crate) fn of(responses: &[(&Address, &'a str)]) -> Option<Guidance<'a>> {
        let all = || responses.iter().filter_map(|&(_, response)| Guidance::parse(response));
        let mut guidance = all().min_by_key(|it| (it.is_safe, it.next_step.starts_with("wait")))?;
        guidance.minimum_zxid = all().filter_map(|it| it.minimum_zxid).max();
        let blocked = all().filter_map(|it| it.way_back).find(|it| it.starts_with("blocked:"));
        guidance.way_back = blocked.or(guidance.way_back);
        let mismatch = responses.iter().find_map(|(server, response)| guidance.mismatch(server, response));
        if let Some(next_step) = mismatch.filter(|_| guidance.is_safe) {
            (guidance.is_safe, guidance.next_step) = (false, next_step);
        }
        Some(guidance)
    }

    fn stage_name(&self) -> &'a str {
        self.stage.split_once(':').map_or(self.stage, |(name, _)| name)
    }

    /// The next step if a server's response is not what this stage implies.
    fn mismatch(&self, server: &Address, response: &str) -> Option<String> {
        if response.is_empty() {
            return Some(format!("start {server}, or wait until it responds"));
        }
        let stage = self.stage_name();
        if let Some(other) = Guidance::parse(response) {
            return (other.stage_name() != stage)
                .then(|| "wait for the nodes to report the same stage".to_owned());
        }
        // Without guidance it must be an Apache server, which serves clients exactly while Apache ZooKeeper has the majority.
        let is_serving =
            response.lines().any(|line| line.strip_prefix("Mode: ").is_some_and(|mode| mode != "read-only"));
        let is_behind = ApacheServer::parse(response).is_some_and(|it| Some(it.zxid) < self.minimum_zxid);
        match (stage, is_serving) {
            ("waiting", true) if is_behind => Some(format!(
                "do not revert another node: {server} serves clients without the writes that Zoolog has acknowledged. \
                 Stop Apache ZooKeeper, and check that it uses the directories that `zoolog revert` wrote"
            )),
            ("replaced", _) | ("switched", true) => Some(format!("wait for {server} to report its stage")),
            ("switched" | "paused", _) | (_, true) => None,
            (_, false) => Some(format!("wait for {server} to serve clients")),
        }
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
            next_step: field("next step")?.to_owned(),
            way_back: field("way back"),
            minimum_zxid: field("minimum zxid").and_then(parse_zxid),
        })
    }

    /// Adds the fields of `zoolog status`.
    pub(crate) fn add_to(&self, facts: &mut Value) {
        facts["migration_stage"] = self.stage.into();
        facts["safe_to_continue"] = self.is_safe.into();
        facts["next_step"] = self.next_step.as_str().into();
        facts["way_back"] = self.way_back.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_safe_to_continue_only_if_every_response_matches_the_stage() {
        let node = |stage: &str| {
            format!(
                "Migration stage: {stage}: x\nMigration safe to continue: yes\nMigration next step: next\n"
            )
        };
        let (serving, idle) =
            ("Mode: follower\n", "This ZooKeeper instance is not currently serving requests\n");
        let server = Address { host: "zk".to_owned(), port: 2181 };
        for (stage, other, next_step) in [
            ("waiting", serving, "next"),
            ("waiting", "", "start zk:2181"),
            ("waiting", idle, "wait for zk:2181 to serve"),
            ("waiting", "Mode: read-only\n", "wait for zk:2181 to serve"),
            ("waiting", node("switched").as_str(), "wait for the nodes"),
            ("paused", idle, "next"),
            ("switched", idle, "next"),
            ("switched", serving, "wait for zk:2181 to report"),
            ("replaced", idle, "wait for zk:2181 to report"),
            ("replaced", node("replaced").as_str(), "next"),
        ] {
            let own = node(stage);
            let guidance = Guidance::of(&[(&server, own.as_str()), (&server, other)]).unwrap();
            assert!(guidance.next_step.starts_with(next_step), "{stage}, {other}: {}", guidance.next_step);
            assert_eq!(guidance.is_safe, next_step == "next", "{stage}, {other}");
        }
    }

    #[test]
    fn an_apache_server_without_the_writes_of_the_nodes_stops_the_way_back() {
        let node = "Migration stage: waiting: x\nMigration safe to continue: yes\nMigration next step: next\n\
                    Migration minimum zxid: 0x400000020\n";
        let server = Address { host: "zk".to_owned(), port: 2181 };
        for (zxid, is_safe) in [("0x100000003", false), ("0x600000000", true)] {
            let apache = format!("Zookeeper version: 3.8.4-abc\nZxid: {zxid}\nMode: leader\n");
            assert_eq!(Guidance::of(&[(&server, node), (&server, &apache)]).unwrap().is_safe, is_safe);
        }
    }
}
