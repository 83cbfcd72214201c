//! Keeps a node from serving clients while two separately recovered timelines both have several voters.
//!
//! No single node can set such a timeline aside, and both may have acknowledged writes, so the operator chooses. The quorums keep
//! running, which lets each side find the other.
//!
//! Invariant: a node admits no client from the time it finds the conflict until the other nodes have joined its timeline, or the
//! operator has deleted the record. A node that is down or unreachable does not end the conflict.
use crate::data_dirs::ZNODES_DIR;
use crate::node_query::{self, Reply};
use crate::separate_timelines::{PROBLEM, timeline_query};
use ensemble::Ensemble;
use futures_util::future::join_all;
use net::{Address, Peers};
use std::path::PathBuf;
use std::time::Duration;

/// The record of a conflict, beside the log. Each line has the ID and the address of a voter of the other timeline.
const FILE: &str = ".zoolog_second_ensemble";
const FILE_BYTES_MAX: u64 = 64 << 10;
const SUBJECT: &str = "timeline";
const INTERVAL: Duration = Duration::from_secs(1);

/// The voters of the other timeline that this node has reached.
pub(crate) struct Conflict(pub(crate) Vec<(i32, Address)>);

impl Conflict {
    /// The recorded conflict, if there is one. If the file is corrupt, only its deletion ends the conflict.
    pub(crate) fn read(ensemble: &Ensemble) -> Option<Conflict> {
        let (disk, file) = (&ensemble.world().disk, file_of(ensemble));
        let parse = |line: &str| {
            let (id, address) = line.split_once(' ')?;
            Some((id.parse().ok()?, net::parse_address(address)?))
        };
        disk.exists(&file).then(|| {
            let content = disk.read_file(&file, FILE_BYTES_MAX).unwrap_or_default();
            Conflict(String::from_utf8_lossy(&content).lines().filter_map(parse).collect())
        })
    }

    /// Makes the conflict outlast a restart. Returns whether that succeeded; otherwise the next start must find it again.
    pub(crate) async fn record(&self, ensemble: &Ensemble) -> bool {
        base::mark!("node.timeline_conflict");
        let (world, file) = (ensemble.world(), file_of(ensemble));
        let lines: Vec<String> = self.0.iter().map(|(id, address)| format!("{id} {address}\n")).collect();
        let disk = world.disk.clone();
        match world.workers.blocking(move || disk.write_file_atomic(&file, lines.concat().as_bytes())).await {
            Ok(Ok(())) => true,
            Ok(Err(error)) | Err(error) => {
                tracing::warn!(%error, "cannot record that the cluster has a second ensemble");
                false
            }
        }
    }

    /// Reports the conflict, and returns when it has ended.
    pub(crate) async fn until_resolved(&self, ensemble: &Ensemble, peers: &Peers, is_recorded: bool) {
        let (world, file) = (ensemble.world(), file_of(ensemble));
        let mut ids: Vec<i32> = self.0.iter().map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids.dedup();
        let last_step =
            if is_recorded { format!("delete {}", file.display()) } else { "restart this node".to_owned() };
        let message = format!(
            "the voters {:?} and the voters {ids:?} were recovered separately and have different znodes, so this node serves no \
             clients. Choose the ensemble to discard, stop all its nodes, move the contents of their data directories away except \
             for myid, and start them again. If the voters {ids:?} are gone permanently, {last_step}",
            ensemble.voter_ids()
        );
        tracing::error!("{message}");
        world.problems.raise(PROBLEM, SUBJECT, message);
        while (!is_recorded || world.disk.exists(&file)) && !self.have_joined(ensemble, peers).await {
            tokio::time::sleep(INTERVAL).await;
        }
        if world.disk.exists(&file)
            && let Err(error) = world.disk.remove_file(&file)
        {
            tracing::warn!(file = %file.display(), %error, "cannot delete the record of the second ensemble; delete it");
        }
        world.problems.clear(PROBLEM, SUBJECT);
        tracing::info!("the second ensemble no longer exists");
    }

    /// Whether all those nodes have a leader, and none is a voter of another timeline than this node's.
    async fn have_joined(&self, ensemble: &Ensemble, peers: &Peers) -> bool {
        let own = ensemble.timeline().map_or(0, |it| it.zxid);
        let send = |(_, address): &(i32, Address)| {
            node_query::send(peers.clone(), address.clone(), timeline_query(ensemble))
        };
        let has_joined = |reply: &Reply| matches!(reply, Reply::Report(it) if it.is_serving && it.timelines.iter().all(|other| other.zxid == own));
        !self.0.is_empty() && join_all(self.0.iter().map(send)).await.iter().all(has_joined)
    }
}

fn file_of(ensemble: &Ensemble) -> PathBuf {
    ensemble.config().dir.join(ZNODES_DIR).join(FILE)
}
