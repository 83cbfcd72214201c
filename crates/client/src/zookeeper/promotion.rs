//! The protocol between `zoolog migration promote` and the nodes that follow an Apache ZooKeeper ensemble.
//!
//! The command is a client of the old ensemble. It writes a [`Request`] to an ephemeral znode, which the nodes receive as
//! observers, in order with all other transactions. Each node publishes a [`RelayReport`] in its response to `srvr`.
//! `zoolog fence` publishes a [`FenceReport`] for each stopped old server.
//!
//! Invariant: a node relays clients only while the znode does not exist.
use net::{Address, parse_address};
use std::fmt;

/// The znode in the old ensemble. Its creation zxid identifies one attempt.
pub const ZNODE: &str = "/zoolog-promotion";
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

/// The line that each connection to the quorum port of a fenced old server receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FenceReport {
    /// The server's ID.
    pub server_id: i32,
    /// The last transaction in its files.
    pub last_zxid: i64,
}

impl FenceReport {
    /// Parses a complete line.
    pub fn parse(line: &str) -> Option<FenceReport> {
        let (id, zxid) = line.strip_prefix("Fenced: server=")?.strip_suffix('\n')?.split_once(" zxid=0x")?;
        Some(FenceReport { server_id: id.parse().ok()?, last_zxid: i64::from_str_radix(zxid, 16).ok()? })
    }
}

impl fmt::Display for FenceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Fenced: server={} zxid={:#x}", self.server_id, self.last_zxid)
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
    /// It converts its copy as soon as a majority of the old voters is fenced.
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
    /// The node's ID.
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
}

impl RelayReport {
    /// Finds the line in a response.
    pub fn find(response: &str) -> Option<RelayReport> {
        let line = response.lines().find_map(|line| line.strip_prefix(REPORT_PREFIX))?;
        let field = |name: &str| line.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let list = |name| Some(field(name)?.split(',').filter(|item| !item.is_empty()));
        let state = field("state")?;
        Some(RelayReport {
            node_id: field("node")?.parse().ok()?,
            voters: list("voters")?.map(|id| id.parse().ok()).collect::<Option<_>>()?,
            state: STATES.iter().find(|(_, name)| *name == state)?.0,
            attempt: field("attempt")?.parse().ok()?,
            connections: field("connections")?.parse().ok()?,
            shortest_session_ms: field("shortest_session_ms")?.parse().ok()?,
            servers: list("servers")?.map(parse_address).collect::<Option<_>>()?,
            secure_servers: list("secure_servers")?.map(parse_address).collect::<Option<_>>()?,
        })
    }
}

impl fmt::Display for RelayReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn joined(items: &[impl ToString]) -> String {
            items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
        }
        let RelayReport { node_id, attempt, connections, shortest_session_ms, .. } = self;
        let state = STATES.iter().find(|(state, _)| *state == self.state).map_or("", |(_, name)| name);
        write!(
            f,
            "{REPORT_PREFIX}node={node_id} voters={} state={state} attempt={attempt} connections={connections} \
             shortest_session_ms={shortest_session_ms} servers={} secure_servers={}",
            joined(&self.voters),
            joined(&self.servers),
            joined(&self.secure_servers)
        )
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
        let fence = FenceReport { server_id: 3, last_zxid: 0x1_0000_002a };
        assert_eq!(FenceReport::parse(&fence.to_string()), Some(fence));
        assert_eq!(FenceReport::parse("Fenced: server=3 zxid=0x1000"), None, "a truncated zxid is too low");
        let report = RelayReport {
            node_id: 2,
            voters: vec![1, 2, 3],
            state: RelayState::Paused,
            attempt: 1 << 32,
            connections: 4,
            shortest_session_ms: 6_000,
            servers: ["a:2181", "[::1]:2181"].into_iter().filter_map(parse_address).collect(),
            secure_servers: Vec::new(),
        };
        assert_eq!(RelayReport::find(&format!("Mode: relay\n{report}\n")), Some(report));
        assert_eq!(RelayReport::find("Mode: leader\n"), None);
    }
}
