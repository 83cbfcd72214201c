//! The protocol between `zoolog migration promote` and the nodes that follow an Apache ZooKeeper ensemble.
//!
//! The command is a client of the old ensemble. It writes a [`Request`] to an ephemeral znode, which the nodes receive as
//! observers, in order with all other transactions. Each node publishes a [`RelayReport`] in its response to `srvr`.
//! `fencing` has the messages of `zoolog fence`.
//!
//! Invariant: a node relays clients only while the znode does not exist.
use super::fencing::{OldVoters, field};
use net::{Address, parse_address};
use std::collections::BTreeMap;
use std::fmt;

/// The znode in the old ensemble. Its creation zxid identifies one attempt.
pub const ZNODE: &str = "/zoolog-promotion";
/// A node's own entry in [`Prerequisites::voter_ports`], if it does not know the port at which the others reach it.
pub const ANY_PORT: u16 = 0;
const REPORT_PREFIX: &str = "Relay: ";

/// The data of [`ZNODE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Disconnect all clients.
    Pause,
    /// No client is connected, so this transaction follows every acknowledged write.
    Ready,
}

impl Request {
    /// The znode's data.
    pub fn encode(self) -> &'static str {
        match self {
            Request::Pause => "pause",
            Request::Ready => "ready",
        }
    }

    /// Reads the znode's data.
    pub fn decode(data: &[u8]) -> Request {
        if data == b"ready" { Request::Ready } else { Request::Pause }
    }
}

/// The state of a following node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayState {
    /// It has no copy of the tree yet.
    Copying,
    /// It relays clients, but cannot be promoted at the moment.
    Degraded,
    /// It relays clients and can be promoted.
    Relaying,
    /// It has disconnected its clients.
    Paused,
    /// It converts its copy as soon as a majority of the old voters is fenced and their leader is gone.
    Ready,
    /// It has no clients, and the attempt should be aborted.
    Blocked,
    /// It is converting its copy.
    Converting,
}

const STATES: [(RelayState, &str); 7] = [
    (RelayState::Copying, "copying"),
    (RelayState::Degraded, "degraded"),
    (RelayState::Relaying, "relaying"),
    (RelayState::Paused, "paused"),
    (RelayState::Ready, "ready"),
    (RelayState::Blocked, "blocked"),
    (RelayState::Converting, "converting"),
];

/// One line in a following node's response to `srvr`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayReport {
    pub node_id: i32,
    /// The voters of the new ensemble.
    pub voters: Vec<i32>,
    /// The node's state.
    pub state: RelayState,
    /// The creation zxid of [`ZNODE`], or 0.
    pub attempt: i64,
    /// The number of relayed connections.
    pub connections: usize,
    /// The shortest session timeout in the old ensemble, or 0 without sessions.
    pub shortest_session_ms: u32,
    /// The plaintext client ports of the old servers.
    pub servers: Vec<Address>,
    /// Their TLS client ports.
    pub secure_servers: Vec<Address>,
    /// What the command checks before a promotion.
    pub prerequisites: Prerequisites,
}

/// The facts about a node from which the command decides whether a promotion can finish.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prerequisites {
    /// A random number that identifies the node's directories.
    pub instance: u64,
    /// The voters in the copy's `/zookeeper/config`.
    pub old_voters: Option<OldVoters>,
    /// The addresses in `--follow` that accept connections.
    pub open_ports: Vec<Address>,
    /// Those that refuse connections, as the quorum port of a reachable follower does.
    pub closed_ports: Vec<Address>,
    /// The configured quorum port of each new voter whose host is reachable, by node ID.
    pub voter_ports: BTreeMap<i32, u16>,
}

impl Prerequisites {
    fn parse(line: &str) -> Option<Prerequisites> {
        let voter_port = |pair: &str| {
            let (id, port) = pair.split_once(':')?;
            Some((id.parse().ok()?, port.parse().ok()?))
        };
        Some(Prerequisites {
            instance: field(line, "instance")?.parse().ok()?,
            old_voters: OldVoters::parse(field(line, "old_voters")?),
            open_ports: list(line, "open_ports", parse_address)?,
            closed_ports: list(line, "closed_ports", parse_address)?,
            voter_ports: list(line, "voter_ports", voter_port)?.into_iter().collect(),
        })
    }
}

impl fmt::Display for Prerequisites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "instance={} old_voters={} open_ports={} closed_ports={} voter_ports={}",
            self.instance,
            joined(&self.old_voters),
            joined(&self.open_ports),
            joined(&self.closed_ports),
            joined(self.voter_ports.iter().map(|(id, port)| format!("{id}:{port}")))
        )
    }
}

fn list<T>(line: &str, name: &str, parse: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    field(line, name)?.split_terminator(',').map(parse).collect()
}

fn joined(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

impl RelayReport {
    /// Finds the line in a response.
    pub fn find(response: &str) -> Option<RelayReport> {
        let line = response.lines().find_map(|line| line.strip_prefix(REPORT_PREFIX))?;
        let state = field(line, "state")?;
        Some(RelayReport {
            node_id: field(line, "node")?.parse().ok()?,
            voters: list(line, "voters", |id| id.parse().ok())?,
            state: STATES.iter().find(|(_, name)| *name == state)?.0,
            attempt: field(line, "attempt")?.parse().ok()?,
            connections: field(line, "connections")?.parse().ok()?,
            shortest_session_ms: field(line, "shortest_session_ms")?.parse().ok()?,
            servers: list(line, "servers", parse_address)?,
            secure_servers: list(line, "secure_servers", parse_address)?,
            prerequisites: Prerequisites::parse(line)?,
        })
    }
}

impl fmt::Display for RelayReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RelayReport { node_id, attempt, connections, shortest_session_ms, .. } = self;
        let state = STATES.iter().find(|(state, _)| *state == self.state).map_or("", |(_, name)| name);
        write!(
            f,
            "{REPORT_PREFIX}node={node_id} voters={} state={state} attempt={attempt} connections={connections} \
             shortest_session_ms={shortest_session_ms} servers={} secure_servers={}",
            joined(&self.voters),
            joined(&self.servers),
            joined(&self.secure_servers)
        )?;
        write!(f, " {}", self.prerequisites)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_reports_survive_a_round_trip() {
        for request in [Request::Pause, Request::Ready] {
            assert_eq!(Request::decode(request.encode().as_bytes()), request);
        }
        let mut report = RelayReport {
            node_id: 2,
            voters: vec![1, 2, 3],
            state: RelayState::Paused,
            attempt: 1 << 32,
            connections: 4,
            shortest_session_ms: 6_000,
            servers: ["a:2181", "[::1]:2181"].into_iter().filter_map(parse_address).collect(),
            secure_servers: Vec::new(),
            prerequisites: Prerequisites::default(),
        };
        assert_eq!(RelayReport::find(&format!("{report}\n")).as_ref(), Some(&report));
        report.prerequisites = Prerequisites {
            instance: u64::MAX,
            old_voters: OldVoters::parse("2/1,2,3"),
            open_ports: Vec::new(),
            closed_ports: report.servers.clone(),
            voter_ports: [(1, 2888), (3, 2889)].into(),
        };
        assert_eq!(RelayReport::find(&format!("Mode: relay\n{report}\n")), Some(report));
        assert_eq!(RelayReport::find("Mode: leader\n"), None);
    }
}
