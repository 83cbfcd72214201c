//! Finds out which program runs on each server of the ensemble.
//!
//! Apache ZooKeeper listens on the election port of its `server.N` entry, with or without TLS and SASL, and Zoolog never does. A node
//! responds to a query on the quorum port.
use crate::node_query::{self, Reply};
use ensemble::{Member, Members, Role};
use net::Peers;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// How long a connection to an election port may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// What runs on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Apache,
    Zoolog { is_serving: bool, is_migrating: bool },
    Down,
}

/// One member of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) id: i32,
    pub(super) is_voter: bool,
    pub(super) state: State,
}

/// All members except this node.
pub(super) async fn others(members: &Members, node_id: i32, peers: &Peers) -> Vec<Server> {
    probes(members, node_id, peers).join_all().await
}

/// Whether another server runs Apache ZooKeeper or is migrating. It returns at the first evidence, because clients may be waiting.
pub(super) async fn finds_migration(members: &Members, node_id: i32, peers: &Peers) -> bool {
    let mut probes = probes(members, node_id, peers);
    while let Some(server) = probes.join_next().await {
        if server.is_ok_and(|it| matches!(it.state, State::Apache | State::Zoolog { is_migrating: true, .. }))
        {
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
    let election_port = TcpStream::connect((member.address.host.as_str(), member.election_port));
    let state = match tokio::time::timeout(CONNECT_TIMEOUT, election_port).await {
        Ok(Ok(_)) => State::Apache,
        _ => match node_query::query(peers, member.address.clone(), Vec::new()).await {
            Reply::Report(report) => {
                State::Zoolog { is_serving: report.is_serving, is_migrating: report.is_migrating }
            }
            Reply::Unsupported => State::Zoolog { is_serving: false, is_migrating: false },
            Reply::Refused | Reply::Silent => State::Down,
        },
    };
    Server { id, is_voter: member.role == Role::Participant, state }
}
