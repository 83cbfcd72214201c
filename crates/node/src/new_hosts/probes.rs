//! Watches the quorum ports of the old servers for the reports of `zoolog fence`, and those of the new voters.
//!
//! Invariant: an old voter counts as fenced only while it reports that. A refused connection or a timeout never counts.
use crate::settings::Settings;
use client::zookeeper::promotion::FenceReport;
use futures_util::future::join_all;
use import::Follower;
use net::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tree::Zxid;

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval during a promotion.
const FAST_INTERVAL: Duration = Duration::from_millis(20);
const PEER_INTERVAL: Duration = Duration::from_millis(250);
const OLD_LEADER_INTERVAL: Duration = Duration::from_secs(10);
const REPORT_BYTES_MAX: u64 = 128;

/// The results of the probes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// The latest result for each address in `--follow`.
    pub(super) fences: Vec<Option<FenceReport>>,
    /// Whether a majority of the new voters has stopped following and started. `None` until that is known.
    pub(super) is_promoted: Option<bool>,
}

/// The running probes.
pub(super) struct Probes {
    findings: watch::Receiver<Findings>,
    tasks: JoinSet<()>,
}

impl Probes {
    pub(super) fn start(follower: &Arc<Follower>, settings: &Settings, old_servers: &[Address]) -> Probes {
        let (sender, findings) =
            watch::channel(Findings { fences: vec![None; old_servers.len()], is_promoted: None });
        let voters = &settings.ensemble.cluster.voters;
        let peers = voters.iter().filter(|voter| voter.id != settings.ensemble.node_id);
        let mut tasks = JoinSet::new();
        for (index, server) in old_servers.iter().enumerate() {
            tasks.spawn(watch_old_server(follower.clone(), server.clone(), index, sender.clone()));
        }
        tasks.spawn(watch_peers(
            peers.map(|voter| voter.address.clone()).collect(),
            voters.len() / 2 + 1,
            sender,
        ));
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

async fn watch_peers(peers: Vec<Address>, majority: usize, findings: watch::Sender<Findings>) {
    let mut was_open = false;
    loop {
        let results = join_all(peers.iter().map(|peer| timeout(PROBE_TIMEOUT, net::connect(peer)))).await;
        let is_open = results.into_iter().flatten().flatten().count() >= majority;
        // A following node opens the port for a moment when it starts.
        if was_open || !is_open {
            findings.send_modify(|it| it.is_promoted = Some(is_open));
        }
        was_open = is_open;
        sleep(PEER_INTERVAL).await;
    }
}

async fn watch_old_server(
    follower: Arc<Follower>,
    server: Address,
    index: usize,
    findings: watch::Sender<Findings>,
) {
    loop {
        let source = follower.status();
        let may_be_fenced = source.has_tree
            && source.leader.is_none_or(|leader| leader != server && source.attempt.is_some());
        let response = if may_be_fenced { read_port(&server).await } else { None };
        findings.send_modify(|it| it.fences[index] = response.as_deref().and_then(FenceReport::parse));
        sleep(if source.attempt.is_some() { FAST_INTERVAL } else { PEER_INTERVAL }).await;
    }
}

/// What a quorum port sends without a request; `None` if it accepts no connection.
async fn read_port(server: &Address) -> Option<String> {
    let mut stream = timeout(PROBE_TIMEOUT, net::connect(server)).await.ok()?.ok()?;
    // A leader would wait for a request, and accept no other learner meanwhile.
    let _may_be_closed = stream.shutdown().await;
    let mut response = String::new();
    let _may_be_incomplete =
        timeout(PROBE_TIMEOUT, stream.take(REPORT_BYTES_MAX).read_to_string(&mut response)).await;
    Some(response)
}

/// The voters of the old ensemble.
pub(super) struct OldVoters {
    ids: BTreeSet<i32>,
    /// Every quorum contains one of any so many voters.
    pub(super) required: usize,
}

impl OldVoters {
    /// Reads `/zookeeper/config`.
    pub(super) fn of(config: &[u8]) -> OldVoters {
        let text = String::from_utf8_lossy(config);
        let entries = text
            .lines()
            .filter(|line| !line.contains(":observer"))
            .filter_map(|line| line.strip_prefix("server."));
        // An entry that cannot be parsed still counts.
        let count = entries.clone().count();
        let has_groups = text.lines().any(|line| line.starts_with("group") || line.starts_with("weight"));
        let ids = entries.filter_map(|entry| entry.split_once('=')?.0.parse().ok()).collect();
        OldVoters { ids, required: if has_groups { count.max(1) } else { count / 2 + 1 } }
    }

    /// If the fences leave no quorum, a zxid after which nothing was committed: every quorum has a voter whose log ends there or earlier.
    pub(super) fn commit_bound(&self, fences: &[Option<FenceReport>]) -> Option<Zxid> {
        let mut ends = BTreeMap::new();
        for fence in fences.iter().flatten().filter(|it| self.ids.contains(&it.server_id)) {
            let end = ends.entry(fence.server_id).or_insert(fence.last_zxid);
            *end = fence.last_zxid.max(*end);
        }
        let mut ends: Vec<i64> = ends.into_values().collect();
        ends.sort_unstable();
        ends.get(self.required - 1).copied().map(Zxid)
    }
}

/// Logs an error while the old ensemble has a leader after the promotion, which means that fences were deleted. Only a leader and
/// `zoolog fence` listen on a quorum port.
pub(super) async fn report_old_leader(quorum_ports: Vec<Address>) {
    loop {
        sleep(OLD_LEADER_INTERVAL).await;
        for leader in &quorum_ports {
            if read_port(leader).await.is_none_or(|response| FenceReport::parse(&response).is_some()) {
                continue;
            }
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
    fn the_commit_bound_needs_a_fenced_voter_in_every_quorum() {
        let bound = |more: &str, fences: &[(i32, i64)]| {
            let config =
                format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n{more}");
            let fences: Vec<_> = fences
                .iter()
                .map(|&(server_id, last_zxid)| Some(FenceReport { server_id, last_zxid }))
                .collect();
            OldVoters::of(config.as_bytes()).commit_bound(&fences).map(|zxid| zxid.0)
        };
        assert_eq!(bound("", &[(1, 9), (2, 5)]), Some(9), "servers 1 and 3 may have committed it");
        assert_eq!(bound("", &[(1, 9), (2, 5), (3, 7)]), Some(7));
        assert_eq!(bound("", &[(1, 5), (1, 5), (4, 5), (8, 5)]), None);
        assert_eq!(bound("group.1=1:2:3\n", &[(1, 5), (2, 5)]), None);
        assert_eq!(bound("server.x=invalid\n", &[(1, 5), (2, 5)]), None);
    }
}
