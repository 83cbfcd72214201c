//! Watches the election ports of the old voters and the quorum ports of the new ones.
//!
//! Invariant: an old voter counts as stopped only if its port refuses a connection after it has accepted one from this process. A
//! timeout, a firewall or a wrong address therefore never counts.
use crate::settings::Settings;
use client::zookeeper::promotion::Request;
use ensemble::{Members, Role};
use mirror::{Follower, SourceStatus};
use net::Address;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval while a promotion waits for the old voters to stop.
const FAST_INTERVAL: Duration = Duration::from_millis(20);
/// After how many such intervals the voters that have never accepted a connection are tried again.
const INTERVALS_PER_RETRY: u32 = 50;
const PEER_INTERVAL: Duration = Duration::from_millis(250);
const OLD_LEADER_INTERVAL: Duration = Duration::from_secs(10);

/// The results of the probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// Whether enough old voters have accepted a connection, so that the node can see a majority stop.
    pub(super) reaches_old_voters: bool,
    /// The attempt during which a majority of them was found stopped.
    pub(super) stopped_in_attempt: Option<i64>,
    /// Whether a majority of the new voters has stopped following and started. `None` until that is known.
    pub(super) is_promoted: Option<bool>,
}

/// The running probes.
pub(super) struct Probes {
    findings: watch::Receiver<Findings>,
    tasks: JoinSet<()>,
}

impl Probes {
    pub(super) fn start(follower: &Arc<Follower>, settings: &Settings) -> Probes {
        let (sender, findings) = watch::channel(Findings::default());
        let voters = &settings.ensemble.cluster.voters;
        let peers = voters.iter().filter(|voter| voter.id != settings.ensemble.node_id);
        let mut tasks = JoinSet::new();
        tasks.spawn(watch_peers(
            peers.map(|voter| voter.address.clone()).collect(),
            voters.len() / 2 + 1,
            sender.clone(),
        ));
        tasks.spawn(watch_old_voters(follower.clone(), sender));
        Probes { findings, tasks }
    }

    pub(super) fn findings(&self) -> Findings {
        *self.findings.borrow()
    }

    /// Returns once the tasks have released the follower.
    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

async fn watch_peers(peers: Vec<Address>, majority: usize, findings: watch::Sender<Findings>) {
    let mut was_open = false;
    loop {
        let is_open = connect_all(peers.iter().cloned()).await.accepted.len() >= majority;
        // A following node opens the port for a moment when it starts.
        if was_open || !is_open {
            findings.send_modify(|it| it.is_promoted = Some(is_open));
        }
        was_open = is_open;
        sleep(PEER_INTERVAL).await;
    }
}

async fn watch_old_voters(follower: Arc<Follower>, findings: watch::Sender<Findings>) {
    let (mut reached, mut old) = (BTreeSet::new(), OldVoters::default());
    for interval in (0..INTERVALS_PER_RETRY).cycle() {
        sleep(FAST_INTERVAL).await;
        let source = follower.status();
        let ready = source.attempt.filter(|attempt| matches!(attempt.request, Request::Ready { .. }));
        if ready.is_none() && interval > 0 && !old.ports.is_empty() {
            continue;
        }
        if let Some(leader) = &source.leader {
            old = OldVoters::of(&source, leader);
        }
        reached.retain(|port| old.ports.contains(port));
        let probed = old.ports.iter().filter(|port| reached.contains(*port) == ready.is_some());
        let outcome = connect_all(probed.cloned()).await;
        reached.extend(outcome.accepted);
        findings.send_modify(|it| {
            it.reaches_old_voters = old.includes_every_quorum(reached.len());
            it.stopped_in_attempt =
                ready.map(|attempt| attempt.id).filter(|_| old.includes_every_quorum(outcome.refused));
        });
    }
}

/// The election ports of the old voters.
#[derive(Debug, Default, PartialEq, Eq)]
struct OldVoters {
    ports: BTreeSet<Address>,
    /// How many must stop.
    required: usize,
}

impl OldVoters {
    fn of(source: &SourceStatus, leader: &Address) -> OldVoters {
        let (members, text) = (Members::read(&source.config).0, String::from_utf8_lossy(&source.config));
        let voters =
            members.iter().map(|(_, member)| member).filter(|member| member.role == Role::Participant);
        let ports = voters.map(|member| {
            // The configuration is the leader's, whose own entry may be a wildcard address.
            let address = if net::is_unspecified(&member.address.host) { leader } else { &member.address };
            Address { host: address.host.clone(), port: member.election_port }
        });
        // Counted in the text, so that an entry that cannot be parsed still counts.
        let count =
            text.lines().filter(|line| line.starts_with("server.") && !line.contains(":observer")).count();
        let has_groups = text.lines().any(|line| line.starts_with("group") || line.starts_with("weight"));
        OldVoters { ports: ports.collect(), required: if has_groups { count } else { count / 2 + 1 } }
    }

    /// Whether every quorum contains one of any `count` voters.
    fn includes_every_quorum(&self, count: usize) -> bool {
        count >= self.required.max(1)
    }
}

#[derive(Default)]
struct Outcome {
    accepted: Vec<Address>,
    refused: usize,
}

async fn connect_all(addresses: impl Iterator<Item = Address>) -> Outcome {
    let connect = |address: Address| async move {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((&*address.host, address.port))).await;
        (connected.map(|result| result.map(drop).map_err(|error| error.kind())), address)
    };
    let mut outcome = Outcome::default();
    for (result, address) in addresses.map(connect).collect::<JoinSet<_>>().join_all().await {
        match result {
            Ok(Ok(())) => outcome.accepted.push(address),
            Ok(Err(ErrorKind::ConnectionRefused)) => outcome.refused += 1,
            _ => {}
        }
    }
    outcome
}

/// Logs an error while the old ensemble has a leader after the promotion. Only a leader listens on its quorum port.
pub(super) async fn report_old_leader(quorum_ports: Vec<Address>) {
    loop {
        sleep(OLD_LEADER_INTERVAL).await;
        for leader in connect_all(quorum_ports.iter().cloned()).await.accepted {
            tracing::error!(
                %leader,
                "the old ensemble has a leader again, and its writes do not reach this cluster; stop and disable the old servers. \
                 If another program uses that address, remove --follow"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_the_old_voters_must_stop_unless_they_have_groups() {
        let voters = |config: &str| {
            let source = SourceStatus { config: config.as_bytes().into(), ..SourceStatus::default() };
            let old = OldVoters::of(&source, &Address { host: "leader".to_owned(), port: 2888 });
            (old.ports.iter().map(ToString::to_string).collect::<Vec<_>>().join(","), old.required)
        };
        let config = "server.1=a:2888:3888:participant\nserver.2=0.0.0.0:2888:3888:participant;0.0.0.0:2181\n\
                      server.3=c:2888:3889:participant\nserver.4=d:2888:3888:observer\n";
        assert_eq!(voters(config), ("a:3888,c:3889,leader:3888".to_owned(), 2));
        assert_eq!(voters(&format!("{config}group.1=1:2:3\nweight.1=5\n")).1, 3);
        assert_eq!(voters(&format!("{config}server.5=invalid\n")).1, 3);
        assert!(!OldVoters::default().includes_every_quorum(0));
    }
}
