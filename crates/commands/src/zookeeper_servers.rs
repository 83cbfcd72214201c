//! The part of `status` that queries ZooKeeper servers with four-letter commands.
use crate::failure::explained;
use crate::migration::Guidance;
use client::zookeeper::four_letter_command;
use client::{Access, ZooKeeperLogin};
use futures_util::future::join_all;
use health::{Facts, NodeProblem, Server, ServerState};
use net::Address;
use serde_json::{Value, json};

/// The responses of one server.
pub(crate) struct Checked {
    address: Address,
    state: ServerState,
    /// Its response to `srvr`.
    output: String,
    /// Its row in the table, if it serves.
    row: Option<Value>,
}

pub(crate) async fn check(servers: &[Address], access: &Access<ZooKeeperLogin>) -> Vec<Checked> {
    let checks = servers.iter().map(async |server| {
        let response = four_letter_command(server, access, "srvr").await;
        let (state, row) = match &response {
            Ok(output) => interpret(server, access, output).await,
            Err(error) => (ServerState::Failed(explained(error)), None),
        };
        Checked { address: server.clone(), state, output: response.unwrap_or_default(), row }
    });
    join_all(checks).await
}

/// Adds the results to those of the Kafka side.
pub(crate) fn add(mut servers: Vec<Checked>, facts: &mut Facts, fields: &mut Value) {
    if let Some(guidance) =
        Guidance::of(&servers.iter().map(|it| (&it.address, &*it.output)).collect::<Vec<_>>())
    {
        guidance.add_to(fields);
    }
    fields["zookeeper"] = servers.iter_mut().filter_map(|server| server.row.take()).collect();
    let knows_voters = facts.survey.as_ref().is_some_and(|survey| !survey.members.is_empty());
    for Checked { address, state, output, .. } in servers {
        add_problem_kinds(facts, &output);
        let is_redundant = knows_voters && matches!(state, ServerState::Leading { .. });
        facts.servers.extend((!is_redundant).then(|| Server { address: address.to_string(), state }));
    }
}

/// `srvr` needs no authentication, so it has only a line such as `Problems of node 3: one_kind, another_kind`.
fn add_problem_kinds(facts: &mut Facts, output: &str) {
    let parse = |line| {
        let (node, kinds) = str::strip_prefix(line, "Problems of node ")?.split_once(": ")?;
        Some((node.parse::<i32>().ok()?, kinds))
    };
    let Some((node, kinds)) = output.lines().find_map(parse) else { return };
    let problems = &mut facts.reports.entry(node).or_default().problems;
    for kind in kinds.split(", ") {
        if problems.iter().all(|known| known.kind != kind) {
            problems.push(NodeProblem { kind: kind.to_owned(), ..NodeProblem::default() });
        }
    }
}

async fn interpret(
    server: &Address,
    access: &Access<ZooKeeperLogin>,
    output: &str,
) -> (ServerState, Option<Value>) {
    let fact = |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let number = |name| fact(name).and_then(|text| text.trim().parse::<u64>().ok());
    let state = match fact("Mode") {
        Some("read-only") => return (ServerState::ReadOnly, None),
        Some("leader") => followers(server, access).await.unwrap_or(ServerState::Serving),
        Some(_) => ServerState::Serving,
        None if output.contains("not currently serving") => return (ServerState::NoLeader, None),
        None => {
            let reason = format!(
                "{server} did not send a ZooKeeper response; check the port, and whether it requires --tls"
            );
            return (ServerState::Failed(reason), None);
        }
    };
    let row = json!({
        "server": server.to_string(),
        "mode": fact("Mode"),
        "znodes": number("Node count"),
        "connections": number("Connections"),
        "zxid": fact("Zxid"),
        "version": fact("Zookeeper version").and_then(|text| text.split([',', ' ']).next()),
        "history_since": crate::history::oldest_time(server, access, fact("Zookeeper version")).await,
    });
    (state, Some(row))
}

/// A leader's followers, if `mntr` is in `4lw.commands.whitelist`.
async fn followers(leader: &Address, access: &Access<ZooKeeperLogin>) -> Option<ServerState> {
    let output = four_letter_command(leader, access, "mntr").await.ok()?;
    let number =
        |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
    Some(ServerState::Leading {
        voters: number("zk_quorum_size")?,
        in_sync: number("zk_synced_followers")?.saturating_add(1),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_added_only_if_its_details_are_unknown() {
        let mut facts = Facts::default();
        add_problem_kinds(&mut facts, "Mode: leader\n");
        assert!(facts.reports.is_empty());
        let known =
            NodeProblem { kind: "disk".to_owned(), subject: None, message: Some("details".to_owned()) };
        facts.reports.entry(2).or_default().problems.push(known);
        add_problem_kinds(&mut facts, "Mode: leader\nProblems of node 2: clock, disk\n");
        let lines: Vec<_> = facts.diagnose().into_iter().map(|it| it.summary).collect();
        assert_eq!(lines, ["node 2: details", "node 2 reports the problem clock"]);
    }
}
