//! Queries the new nodes and the old servers with `srvr`.
use super::{POLL_INTERVAL, RESTART_ADVICE, SRVR_TIMEOUT};
use crate::failure::Failure;
use crate::output::{counted, listed};
use client::zookeeper::promotion::{RelayReport, RelayState};
use client::zookeeper::srvr::{ApacheServer, Release, parse_zxid};
use client::zookeeper::{Ensemble, four_letter_command};
use client::{Access, Error, ZooKeeperLogin};
use futures_util::future::join_all;
use net::Address;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a connection to an old server may be counted before it is taken for a direct client.
const DIRECT_CLIENT_GRACE: Duration = Duration::from_secs(1);
/// How long the nodes may take to convert the tree and elect a leader.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// What a new node responds to `srvr`.
pub(super) enum NodeState {
    Following(Box<RelayReport>, String),
    /// It has a znode log, but does not serve clients yet.
    Starting,
    Serving {
        zxid: i64,
    },
    Unknown(String),
}

/// The new nodes and the old servers.
pub(super) struct Servers {
    pub(super) nodes: Vec<Address>,
    pub(super) old: Ensemble,
    /// For the old servers.
    pub(super) access: Access<ZooKeeperLogin>,
}

impl NodeState {
    /// The zxids of an ensemble that was bootstrapped empty start at 0, and those of a converted tree at an epoch.
    pub(super) fn serves_converted_tree(&self) -> bool {
        matches!(self, NodeState::Serving { zxid } if zxid >> 32 > 0)
    }

    pub(super) fn has_converted(&self) -> bool {
        match self {
            NodeState::Following(report, _) => report.state == RelayState::Converting,
            NodeState::Starting | NodeState::Serving { .. } => true,
            NodeState::Unknown(_) => false,
        }
    }
}

impl Servers {
    pub(super) async fn node_states(&self) -> Vec<NodeState> {
        let plaintext = Access { tls: None, login: None, timeout: SRVR_TIMEOUT };
        let responses =
            join_all(self.nodes.iter().map(|node| four_letter_command(node, &plaintext, "srvr"))).await;
        let state = |response: Result<String, Error>| match response {
            Err(error) => NodeState::Unknown(error.to_string()),
            Ok(text) => match (RelayReport::find(&text), field(&text, "Zookeeper version")) {
                (Some(report), _) => NodeState::Following(
                    Box::new(report),
                    field(&text, "Migration stage").unwrap_or_default().to_owned(),
                ),
                (None, Some(version)) if version.contains("zoolog") => {
                    NodeState::Serving { zxid: field(&text, "Zxid").and_then(parse_zxid).unwrap_or(0) }
                }
                (None, None) if text.contains("not currently serving") => NodeState::Starting,
                _ => NodeState::Unknown("it is not the plaintext client port of a Zoolog node".to_owned()),
            },
        };
        responses.into_iter().map(state).collect()
    }

    /// The oldest release among the old servers that serve clients.
    pub(super) async fn oldest_release(&self) -> Option<Release> {
        let responses =
            self.old.servers.iter().map(|server| four_letter_command(server, &self.access, "srvr"));
        join_all(responses).await.iter().flatten().filter_map(|text| ApacheServer::parse(text)?.release).min()
    }

    /// Fails unless the old servers have only relayed connections and `own` connections of this command.
    pub(super) async fn require_no_direct_clients(&self, own: usize) -> Result<(), String> {
        let deadline = Instant::now() + DIRECT_CLIENT_GRACE;
        loop {
            let relayed = |state: &NodeState| match state {
                NodeState::Following(report, _) => report.connections,
                _ => 0,
            };
            let expected = own + self.node_states().await.iter().map(relayed).sum::<usize>();
            let counts = join_all(self.old.servers.iter().map(|server| self.connections(server))).await;
            let counts = counts.into_iter().collect::<Result<Vec<_>, _>>()?;
            let direct = counts.iter().sum::<usize>().saturating_sub(expected);
            if direct == 0 {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let used = self.old.servers.iter().zip(counts).filter(|(_, count)| *count > 0);
                return Err(format!(
                    "the old servers have {}; find the clients with the `cons` command on {}, and point them to the new nodes only",
                    counted(direct, "direct connection"),
                    listed(used.map(|(server, _)| server))
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The client connections of an old server, without the one that requests them.
    pub(super) async fn connections(&self, server: &Address) -> Result<usize, String> {
        let unknown = |reason: &str| {
            format!(
                "cannot count the clients of {server}: {reason}. If it is permanently down, remove it from --relay-to"
            )
        };
        match four_letter_command(server, &self.access, "srvr").await {
            Ok(text) if text.contains("not currently serving") => Ok(0),
            Ok(text) => {
                let count = field(&text, "Connections").and_then(|count| count.parse::<usize>().ok());
                count
                    .map(|count| count.saturating_sub(1))
                    .ok_or_else(|| unknown("unexpected response to srvr"))
            }
            Err(Error::Unreachable { reason, .. }) if reason.contains("refused") => Ok(0),
            Err(error) => Err(unknown(&error.to_string())),
        }
    }

    pub(super) async fn until_serving(&self, voters: usize) -> Result<(), Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let states = self.node_states().await;
            if states.iter().filter(|state| matches!(state, NodeState::Serving { .. })).count() > voters / 2 {
                return Ok(());
            }
            let is_blocked = |state: &&NodeState| matches!(state, NodeState::Following(it, _) if it.state == RelayState::Blocked);
            if Instant::now() >= deadline
                || states.len() - states.iter().filter(is_blocked).count() <= voters / 2
            {
                return Err(Failure::Failed(format!(
                    "no majority of the new nodes serves; see their logs. {RESTART_ADVICE}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn field<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}
