//! Watches the quorum ports of the old servers for the reports of `zoolog fence`, and those of the new voters. It also checks that the
//! relay leads to the ensemble that the node follows.
//!
//! Invariants: an old voter counts as fenced only while it reports that. A refused connection or a timeout never counts. No probe leaves
//! a connection to a quorum port open, because a leader of 3.4 would count it as a follower.
use crate::settings::Settings;
use base::World;
use client::Access;
use client::zookeeper::fencing::{FenceReport, report_request};
use client::zookeeper::four_letter_command;
use client::zookeeper::srvr::ApacheServer;
use futures_util::future::join_all;
use import::Follower;
use net::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use zookeeper::RelayTargets;

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval during a promotion.
const FAST_INTERVAL: Duration = Duration::from_millis(20);
const PEER_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the quorum ports of the followers are probed outside a promotion.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// How long the copy may take to reach the zxid that an old server has reported.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const OLD_LEADER_INTERVAL: Duration = Duration::from_secs(10);
const REPORT_BYTES_MAX: u64 = 4 << 10;

/// The result of a connection to a quorum port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Port {
    Unreachable,
    /// The host refuses the connection.
    Closed,
    Open,
    /// `signed_for` is the attempt whose key has signed the report.
    Fenced {
        report: FenceReport,
        signed_for: Option<i64>,
    },
}

/// The results of the probes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// The latest result for each address in `--follow`; `None` before the first.
    pub(super) old_ports: BTreeMap<Address, Option<Port>>,
    /// The quorum ports of this node and of the new voters whose hosts are reachable.
    pub(super) voter_ports: BTreeMap<i32, u16>,
    /// Whether a majority of the new voters has stopped following and started. `None` until that is known.
    pub(super) is_promoted: Option<bool>,
    /// Whether the servers to which clients are relayed have had the zxid of the copy.
    pub(super) is_relay_verified: bool,
}

impl Findings {
    /// The reports, each with the attempt for which it was signed.
    pub(super) fn reports(&self) -> impl Iterator<Item = (&FenceReport, Option<i64>)> {
        self.old_ports.values().flatten().filter_map(|port| match port {
            Port::Fenced { report, signed_for } => Some((report, *signed_for)),
            _ => None,
        })
    }

    pub(super) fn addresses(&self, selects: impl Fn(&Port) -> bool) -> Vec<Address> {
        let selected = self.old_ports.iter().filter(|(_, port)| port.as_ref().is_some_and(&selects));
        selected.map(|(address, _)| address.clone()).collect()
    }
}

/// The running probes.
pub(super) struct Probes {
    findings: watch::Receiver<Findings>,
    tasks: JoinSet<()>,
}

impl Probes {
    pub(super) fn start(
        world: &World,
        follower: &Arc<Follower>,
        settings: &Settings,
        old_servers: &[Address],
        targets: RelayTargets,
    ) -> Probes {
        let old_ports = old_servers.iter().map(|server| (server.clone(), None)).collect();
        let (sender, findings) = watch::channel(Findings { old_ports, ..Findings::default() });
        let mut tasks = JoinSet::new();
        for server in old_servers.iter().collect::<BTreeSet<_>>() {
            tasks.spawn(watch_old_server(world.clone(), follower.clone(), server.clone(), sender.clone()));
        }
        tasks.spawn(verify_relay(follower.clone(), targets, sender.clone()));
        let voters = settings.ensemble.cluster.voters.iter().map(|voter| (voter.id, voter.address.clone()));
        tasks.spawn(watch_peers(voters.collect(), settings.ensemble.node_id, sender));
        Probes { findings, tasks }
    }

    pub(super) fn findings(&self) -> Findings {
        self.findings.borrow().clone()
    }

    /// Returns once the tasks have released the follower.
    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

async fn watch_peers(voters: Vec<(i32, Address)>, node_id: i32, findings: watch::Sender<Findings>) {
    let mut was_open = false;
    loop {
        let ports = join_all(voters.iter().map(|(id, address)| probe_voter(address, *id == node_id))).await;
        let is_open = ports.iter().filter(|port| **port == Port::Open).count() > voters.len() / 2;
        let reachable = voters.iter().zip(ports).filter(|(_, port)| *port != Port::Unreachable);
        findings.send_modify(|it| {
            it.voter_ports = reachable.map(|((id, address), _)| (*id, address.port)).collect();
            // A following node opens the port for a moment, to check that it can.
            if was_open || !is_open {
                it.is_promoted = Some(is_open);
            }
        });
        was_open = is_open;
        sleep(PEER_INTERVAL).await;
    }
}

async fn probe_voter(address: &Address, is_local: bool) -> Port {
    match is_local {
        true => Port::Closed,
        false => connect(address).await.map_or_else(|port| port, |_| Port::Open),
    }
}

async fn watch_old_server(
    world: World,
    follower: Arc<Follower>,
    server: Address,
    findings: watch::Sender<Findings>,
) {
    let mut due = Instant::now();
    loop {
        let source = follower.status();
        let is_urgent = source.leader.is_none() || source.attempt.is_some();
        let port = if source.leader.as_ref() == Some(&server) {
            Some(Port::Open)
        } else if source.has_tree && (is_urgent || Instant::now() >= due) {
            due = Instant::now() + IDLE_INTERVAL;
            let request = report_request(world.random.u64());
            Some(match read_port(&server, &request).await {
                Err(port) => port,
                Ok(line) => FenceReport::parse(&line).map_or(Port::Open, |report| {
                    let attempt = source.attempt.as_ref();
                    let signed = attempt.filter(|it| {
                        it.key.is_some_and(|key| FenceReport::is_authentic(&line, &key, &request))
                    });
                    Port::Fenced { report, signed_for: signed.map(|attempt| attempt.id) }
                }),
            })
        } else {
            None
        };
        if port.is_some() {
            findings.send_modify(|it| drop(it.old_ports.insert(server.clone(), port)));
        }
        sleep(if source.attempt.is_some() { FAST_INTERVAL } else { PEER_INTERVAL }).await;
    }
}

async fn connect(server: &Address) -> Result<tokio::net::TcpStream, Port> {
    match timeout(PROBE_TIMEOUT, net::connect(server)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(Port::Closed),
        _ => Err(Port::Unreachable),
    }
}

/// What a quorum port responds to these bytes.
async fn read_port(server: &Address, request: &[u8]) -> Result<String, Port> {
    let mut stream = connect(server).await?;
    // A leader would wait for the rest of a packet, and accept no other learner meanwhile.
    let _may_be_closed = (stream.write_all(request).await, stream.shutdown().await);
    let mut response = String::new();
    let _may_be_incomplete =
        timeout(PROBE_TIMEOUT, stream.take(REPORT_BYTES_MAX).read_to_string(&mut response)).await;
    Ok(response)
}

/// Ends when each relay target that serves clients has had a zxid that the copy had at about the same time.
async fn verify_relay(follower: Arc<Follower>, targets: RelayTargets, findings: watch::Sender<Findings>) {
    let mut verified = BTreeSet::new();
    loop {
        let before = follower.status();
        // During a promotion, the connections would be taken for clients.
        if before.leader.is_none() || before.attempt.is_some() {
            sleep(FAST_INTERVAL).await;
            continue;
        }
        let responses = join_all(targets.plaintext.iter().map(zxid_of)).await;
        let zxids: Vec<(Address, i64)> = responses.into_iter().flatten().collect();
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while zxids.iter().any(|(_, zxid)| *zxid > follower.status().last_zxid.0) && Instant::now() < deadline
        {
            sleep(FAST_INTERVAL).await;
        }
        let after = follower.status().last_zxid.0;
        verified.extend(
            zxids
                .iter()
                .filter(|(_, zxid)| is_between(before.last_zxid.0, *zxid, after))
                .map(|(target, _)| target.clone()),
        );
        let is_verified = match zxids.is_empty() {
            // The node has no client certificate for a server that only accepts TLS.
            true => join_all(targets.secure.iter().map(connect)).await.iter().any(Result::is_ok),
            false => zxids.iter().all(|(target, _)| verified.contains(target)),
        };
        if is_verified {
            return findings.send_modify(|it| it.is_relay_verified = true);
        }
        sleep(PROBE_TIMEOUT).await;
    }
}

async fn zxid_of(client_port: &Address) -> Option<(Address, i64)> {
    let access = Access { tls: None, login: None, timeout: 2 * PROBE_TIMEOUT };
    let response = four_letter_command(client_port, &access, "srvr").await.ok()?;
    Some((client_port.clone(), ApacheServer::parse(&response)?.zxid))
}

/// Whether a server's zxid fits two zxids of the copy. Until the first transaction of an epoch, a follower reports the previous one.
fn is_between(before: i64, zxid: i64, after: i64) -> bool {
    zxid <= after && (zxid >= before || before & 0xffff_ffff == 0)
}

/// Logs an error while the old ensemble has a leader after the promotion, which means that fences were deleted. Only a leader and
/// `zoolog fence` listen on a quorum port.
pub(super) async fn report_old_leader(quorum_ports: Vec<Address>) {
    loop {
        sleep(OLD_LEADER_INTERVAL).await;
        for leader in &quorum_ports {
            if read_port(leader, b"").await.is_ok_and(|response| FenceReport::parse(&response).is_none()) {
                tracing::error!(
                    %leader,
                    "the old ensemble has a leader again, and its writes do not reach this cluster; stop and disable the old servers. \
                     If another program uses that address, restart this node without --follow"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_target_must_have_the_zxid_of_the_copy() {
        let fits = |zxid| is_between(0x2_0000_0005, zxid, 0x2_0000_0007);
        assert_eq!(
            [0x2_0000_0004, 0x2_0000_0005, 0x2_0000_0007, 0x3_0000_0006].map(fits),
            [false, true, true, false]
        );
        assert!(is_between(0x2_0000_0000, 0x1_0000_0009, 0x2_0000_0000));
    }
}
