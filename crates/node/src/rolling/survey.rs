//! Finds out which program runs on each server of the ensemble.
//!
//! Apache ZooKeeper listens on the election port of its `server.N` entry, with or without TLS and SASL, and Zoolog never does. A node
//! responds to a query on the quorum port.
//!
//! Invariant: an accepted connection is no evidence, because a TCP proxy accepts connections for a port on which nothing listens.
use crate::node_query::{self, Reply};
use ensemble::{Member, Members, Role};
use net::Peers;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a connection to an election port may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an idle connection must stay open. Apache ZooKeeper may accept no other election connection meanwhile.
const IDLE_TIME: Duration = Duration::from_millis(100);
/// How long Apache ZooKeeper may take to reject a message. It is below the usual connect timeouts of proxies.
const REJECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Neither a TLS record nor an initial message of the election protocol: its version, server ID and length are all -1.
const INVALID_MESSAGE: [u8; 20] = [0xff; 20];

/// What runs on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Only a leader accepts connections on its quorum port.
    Apache {
        may_lead: bool,
    },
    Zoolog {
        is_serving: bool,
        is_migrating: bool,
    },
    Down,
}

/// One member of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) id: i32,
    pub(super) is_voter: bool,
    pub(super) state: State,
}

impl Server {
    pub(super) fn is_apache(&self) -> bool {
        matches!(self.state, State::Apache { .. })
    }
}

/// All members except this node.
pub(super) async fn others(members: &Members, node_id: i32, peers: &Peers) -> Vec<Server> {
    probes(members, node_id, peers).join_all().await
}

/// Whether another server runs Apache ZooKeeper or is migrating. It returns at the first evidence, because clients may be waiting.
pub(super) async fn finds_migration(members: &Members, node_id: i32, peers: &Peers) -> bool {
    let mut probes = probes(members, node_id, peers);
    while let Some(server) = probes.join_next().await {
        if server.is_ok_and(|it| {
            matches!(it.state, State::Apache { .. } | State::Zoolog { is_migrating: true, .. })
        }) {
            return true;
        }
    }
    false
}

/// Whether another node serves clients during a migration. It connects to no election port.
pub(super) async fn finds_serving_migration(members: &Members, node_id: i32, peers: &Peers) -> bool {
    let others = members.iter().filter(|(id, _)| *id != node_id);
    let mut queries: JoinSet<Reply> = others
        .map(|(_, member)| node_query::query(peers.clone(), member.address.clone(), Vec::new()))
        .collect();
    while let Some(reply) = queries.join_next().await {
        if matches!(reply, Ok(Reply::Report(report)) if report.is_serving && report.is_migrating) {
            return true;
        }
    }
    false
}

fn probes(members: &Members, node_id: i32, peers: &Peers) -> JoinSet<Server> {
    let others = members.iter().filter(|(id, _)| *id != node_id);
    others.map(|(id, member)| probe(id, member.clone(), peers.clone())).collect()
}

async fn probe(id: i32, member: Member, peers: Peers) -> Server {
    let state = match node_query::query(peers, member.address.clone(), Vec::new()).await {
        Reply::Report(report) => {
            State::Zoolog { is_serving: report.is_serving, is_migrating: report.is_migrating }
        }
        Reply::Unsupported => State::Zoolog { is_serving: false, is_migrating: false },
        reply @ (Reply::Refused | Reply::Silent) => {
            match is_election_port(&member.address.host, member.election_port).await {
                true => State::Apache { may_lead: matches!(reply, Reply::Silent) },
                false => State::Down,
            }
        }
    };
    Server { id, is_voter: member.role == Role::Participant, state }
}

/// Whether the peer waits for a message, and closes the connection after an invalid one. A proxy without a backend closes it at once, or
/// ignores the message.
async fn is_election_port(host: &str, port: u16) -> bool {
    let Ok(Ok(mut stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await else {
        return false;
    };
    // With TLS, an alert can precede the end of the stream.
    let mut byte = [0];
    timeout(IDLE_TIME, stream.read(&mut byte)).await.is_err()
        && stream.write_all(&INVALID_MESSAGE).await.is_ok()
        && timeout(REJECT_TIMEOUT, stream.read(&mut byte)).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// Probes a listener that closes the connection after it has read `count` bytes.
    async fn is_recognized(count: usize) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _result = stream.read_exact(&mut vec![0; count]).await;
        };
        tokio::join!(is_election_port("127.0.0.1", port), serve).0
    }

    #[tokio::test]
    async fn a_proxy_without_a_backend_is_not_an_election_port() {
        assert!(is_recognized(8).await, "Apache ZooKeeper reads the protocol version");
        assert!(!is_recognized(0).await, "the backend refuses the proxy's connection");
        assert!(!is_recognized(1_000).await, "the proxy still waits for its backend");
    }
}
