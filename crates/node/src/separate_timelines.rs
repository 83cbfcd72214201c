//! Finds nodes of this cluster that serve another timeline without this node, as after `zoolog recover` on several nodes.
//!
//! An only voter contacts no other node for the quorum. It therefore queries its configured peers before it admits clients, and every
//! few seconds afterwards. If a peer's timeline takes precedence, the node sets its own aside. The addresses in the log are not used,
//! because a copy on other hosts must not find the original. If both timelines have several voters, `timeline_conflict` stops the service.
//!
//! Invariants: both sides compute the same order, and a timeline's place in it does not fall. So two nodes never both give way. A
//! timeline is reported as served, durably, before a client is admitted.
use crate::data_dirs::ZNODES_DIR;
use crate::node_query::{self, Reply};
use crate::settings::Settings;
use crate::timeline_conflict::Conflict;
use base::{Disk, Mutex, World};
use ensemble::{DataSummary, Ensemble};
use kafka_wire::Str;
use kafka_wire::messages::node_query::{NodeQuery, TimelineReport};
use net::{Address, Peers};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Exists from a recovery until the node admits clients. It holds the epoch and the end offset of the recovered data.
const FILE: &str = ".zoolog_recovered";
const FILE_BYTES_MAX: u64 = 64;
/// How long a recovered node waits for absent peers. Nodes that start together thus continue from the newest data.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the peers are queried during that time, and afterwards.
const FIRST_INTERVAL: Duration = Duration::from_millis(200);
const INTERVAL: Duration = Duration::from_secs(2);
/// The most peers that are known only from their own queries.
const LEARNED_PEERS_MAX: usize = 16;
/// The kind of the problem. Its subject is the other node.
pub(crate) const PROBLEM: &str = "second_ensemble";

/// Records the extent of the data from which a timeline is about to begin. A repeated recovery keeps the first record, because
/// its own epoch and offset have jumped.
pub(crate) fn record_recovery(disk: &dyn Disk, data_dir: &Path, data: &DataSummary) -> io::Result<()> {
    let path = data_dir.join(ZNODES_DIR).join(FILE);
    match disk.exists(&path) {
        true => Ok(()),
        false => disk.write_file_atomic(&path, format!("{} {}\n", data.epoch, data.end).as_bytes()),
    }
}

/// The state of the comparison with the peers.
pub(crate) struct SeparateTimelines {
    file: PathBuf,
    /// The epoch and the end offset of the recovered data, until the node admits clients.
    recovered: Mutex<Option<(i32, i64)>>,
    /// The configured peers, followed by those that have sent a query, whose IDs are unknown.
    peers: Mutex<Vec<(Option<i32>, Address)>>,
    peers_max: usize,
    peer_added: Notify,
    is_compared: watch::Sender<bool>,
}

impl SeparateTimelines {
    pub(crate) fn new(world: &World, settings: &Settings) -> Arc<SeparateTimelines> {
        let (file, peers) = (settings.ensemble.dir.join(ZNODES_DIR).join(FILE), settings.peer_addresses());
        let parse = |content: &[u8]| {
            let (epoch, end) = std::str::from_utf8(content).ok()?.trim().split_once(' ')?;
            Some((epoch.parse().ok()?, end.parse().ok()?))
        };
        let recovered =
            world.disk.read_file(&file, FILE_BYTES_MAX).ok().map(|it| parse(&it).unwrap_or_default());
        Arc::new(SeparateTimelines {
            file,
            recovered: Mutex::new(recovered),
            peers_max: peers.len() + LEARNED_PEERS_MAX,
            peers: Mutex::new(peers),
            peer_added: Notify::new(),
            is_compared: watch::Sender::new(false),
        })
    }

    /// Waits until the node may admit clients.
    pub(crate) async fn until_compared(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _is_compared = self.is_compared.subscribe().wait_for(|it| *it).await.is_ok();
    }

    /// The timeline for another node's query. That node is queried in turn, because this node's configuration may not list it.
    pub(crate) fn respond(&self, ensemble: &Ensemble, query: &NodeQuery) -> Option<TimelineReport> {
        if !query.include_timeline {
            return None;
        }
        if let Some(sender) = net::parse_address(&query.sender_address) {
            let mut peers = self.peers.lock();
            if peers.len() < self.peers_max && peers.iter().all(|(_, known)| *known != sender) {
                peers.push((None, sender));
                self.peer_added.notify_one();
            }
        }
        self.own_timeline(ensemble).filter(|own| own.voter_ids.contains(&ensemble.config().node_id))
    }

    /// This node's timeline, if it has or can have a leader. An observer only needs it to find a conflict.
    fn own_timeline(&self, ensemble: &Ensemble) -> Option<TimelineReport> {
        let (voter_ids, timeline) = (ensemble.voter_ids(), ensemble.timeline());
        let is_about_to_lead = voter_ids.len() == 1 && timeline.is_some() && !ensemble.must_restart();
        let is_relevant = voter_ids.contains(&ensemble.config().node_id) || voter_ids.len() > 1;
        if !is_relevant || !(ensemble.is_serving() || is_about_to_lead) {
            return None;
        }
        let recovered = *self.recovered.lock();
        let (recovered_epoch, recovered_end) = recovered.unwrap_or_default();
        Some(TimelineReport {
            cluster_id: Str::from(ensemble.recorded_cluster_id().unwrap_or_default()),
            zxid: timeline.map_or(0, |it| it.zxid),
            epoch: timeline.map_or(0, |it| it.epoch),
            voter_ids,
            has_served: recovered.is_none(),
            recovered_epoch,
            recovered_end,
        })
    }

    /// Compares the timelines until the future is dropped or the node fails.
    pub(crate) async fn monitor(self: Arc<Self>, ensemble: Ensemble, peers: Option<Peers>) {
        if ensemble.serving().await.is_err() {
            return;
        }
        let is_recovered = self.recovered.lock().is_some();
        let deadline = Instant::now() + if is_recovered { PEER_TIMEOUT } else { Duration::ZERO };
        let mut reported = Vec::new();
        if let Some((conflict, peers)) =
            peers.as_ref().and_then(|peers| Some((Conflict::read(&ensemble)?, peers)))
        {
            conflict.until_resolved(&ensemble, peers, true).await;
        }
        let may_be_separate =
            || ensemble.voter_ids() == [ensemble.config().node_id] || ensemble.timeline().is_some();
        while let Some(peers) = peers.as_ref().filter(|_| may_be_separate()) {
            match self.compare(&ensemble, peers, &mut reported).await {
                Outcome::Abandoned => return,
                Outcome::Conflict(voters) => {
                    let conflict = Conflict(voters);
                    conflict.until_resolved(&ensemble, peers, conflict.record(&ensemble).await).await;
                }
                Outcome::Incomplete if Instant::now() < deadline && ensemble.voter_ids().len() == 1 => {
                    tokio::time::sleep(FIRST_INTERVAL).await
                }
                Outcome::Incomplete | Outcome::Complete => break,
            }
        }
        if is_recovered {
            self.record_serving(ensemble.world()).await;
        }
        self.is_compared.send_replace(true);
        let Some(peers) = peers else { return };
        if self.peers.lock().is_empty() {
            self.peer_added.notified().await;
        }
        loop {
            match self.compare(&ensemble, &peers, &mut reported).await {
                Outcome::Abandoned => return,
                Outcome::Conflict(voters) => {
                    Conflict(voters).record(&ensemble).await;
                    // Only a start disconnects all clients and waits with the broker.
                    return ensemble.restart(
                        "the cluster has a second ensemble that was recovered separately; this node restarts without clients".to_owned(),
                    );
                }
                Outcome::Complete | Outcome::Incomplete => tokio::time::sleep(INTERVAL).await,
            }
        }
    }

    async fn record_serving(&self, world: &World) {
        let (disk, file) = (world.disk.clone(), self.file.clone());
        let remove = move || {
            disk.remove_file(&file)?;
            file.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
        };
        if let Ok(Err(error)) | Err(error) = world.workers.blocking(remove).await {
            tracing::warn!(file = %self.file.display(), %error, "cannot delete the record of the recovery; delete it");
        }
        *self.recovered.lock() = None;
    }

    /// Queries the peers that are no voters here. `reported` has the subjects of the problems that the last comparison raised.
    async fn compare(&self, ensemble: &Ensemble, peers: &Peers, reported: &mut Vec<String>) -> Outcome {
        // Several voters on the original timeline are found by the other side.
        let own = self.own_timeline(ensemble).filter(|own| own.zxid > 0 || own.voter_ids.len() == 1);
        let (mut outcome, mut others) = (Outcome::Complete, Vec::new());
        if let Some(own) = &own {
            let mut queries = self.query_peers(ensemble, peers, &own.voter_ids);
            while let Some(Ok((address, reply))) = queries.join_next().await {
                match reply {
                    Reply::Report(report) => {
                        let is_separate = |other: &TimelineReport| are_separate(own, other);
                        let separate = report.timelines.into_iter().find(is_separate);
                        others.extend(separate.map(|timeline| (report.node_id, address, timeline)));
                    }
                    Reply::Refused | Reply::Silent => outcome = Outcome::Incomplete,
                }
            }
            if let Some((_, address, best)) = others.iter().max_by_key(|(.., other)| precedence(other))
                && precedence(best) > precedence(own)
                && own.voter_ids.len() == 1
                && ensemble.abandon_timeline(best.zxid, best.epoch, address)
            {
                return Outcome::Abandoned;
            }
            let with_several = others.iter().filter(|(.., other)| other.voter_ids.len() > 1);
            let voters: Vec<_> = with_several.map(|(id, address, _)| (*id, address.clone())).collect();
            if own.voter_ids.len() > 1 && !voters.is_empty() {
                return Outcome::Conflict(voters);
            }
        }
        let problems = &ensemble.world().problems;
        let previous = std::mem::take(reported);
        for ((id, _, other), own) in others.iter().zip(own.iter().cycle()) {
            let (subject, message) = (format!("node {id}"), describe(*id, own, other));
            if problems.raise(PROBLEM, &subject, message.clone()) {
                base::mark!("node.separate_timeline_found");
                tracing::error!("{message}");
            }
            reported.push(subject);
        }
        for subject in previous.iter().filter(|subject| !reported.contains(subject)) {
            problems.clear(PROBLEM, subject);
        }
        outcome
    }

    fn query_peers(&self, ensemble: &Ensemble, peers: &Peers, voters: &[i32]) -> JoinSet<(Address, Reply)> {
        let query = timeline_query(ensemble);
        let (known, mut queries) = (self.peers.lock().clone(), JoinSet::new());
        for (_, address) in known.into_iter().filter(|(id, _)| id.is_none_or(|id| !voters.contains(&id))) {
            let reply = node_query::send(peers.clone(), address.clone(), query.clone());
            queries.spawn(base::boxed(async move { (address, reply.await) }));
        }
        queries
    }
}

/// The query for another node's timeline, which also tells it this node's address.
pub(crate) fn timeline_query(ensemble: &Ensemble) -> NodeQuery {
    let sender = ensemble.config().cluster.advertised.as_ref().map(ToString::to_string).unwrap_or_default();
    NodeQuery { include_timeline: true, sender_address: Str::from(sender), ..NodeQuery::default() }
}

/// The result of one comparison.
#[derive(Debug)]
enum Outcome {
    /// Every peer has responded.
    Complete,
    /// A peer is absent.
    Incomplete,
    /// This node has left its timeline, and restarts.
    Abandoned,
    /// This node's timeline has several voters, and so has that of these nodes.
    Conflict(Vec<(i32, Address)>),
}

/// Whether two timelines of one cluster cannot meet in an election. With a common voter they do, and the higher epoch wins.
fn are_separate(own: &TimelineReport, other: &TimelineReport) -> bool {
    own.cluster_id == other.cluster_id
        && own.zxid != other.zxid
        && !own.voter_ids.iter().any(|id| other.voter_ids.contains(id))
}

/// The timeline with the higher value remains: one that other voters have joined, one that has served clients, the one with the newer
/// data if neither has served, and otherwise the later recovery.
fn precedence(timeline: &TimelineReport) -> impl Ord + use<> {
    let recovered = (timeline.recovered_epoch, timeline.recovered_end);
    (timeline.voter_ids.len() > 1, timeline.has_served, recovered, timeline.zxid)
}

fn describe(id: i32, own: &TimelineReport, other: &TimelineReport) -> String {
    let (ours, theirs) = (&own.voter_ids, &other.voter_ids);
    format!(
        "the voters {ours:?} and the voters {theirs:?} were recovered separately, and serve different znodes under one cluster ID; \
         one of the two sets its timeline aside as soon as it reaches the other, so check the network to node {id} if this lasts"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline(zxid: i64, voter_ids: &[i32], recovered: Option<(i32, i64)>) -> TimelineReport {
        let (recovered_epoch, recovered_end) = recovered.unwrap_or_default();
        let (voter_ids, has_served) = (voter_ids.to_vec(), recovered.is_none());
        TimelineReport { zxid, voter_ids, has_served, recovered_epoch, recovered_end, ..Default::default() }
    }

    #[test]
    fn voters_count_first_then_clients_then_the_data_and_then_the_time_of_the_recovery() {
        let rising = [
            timeline(9, &[1], Some((3, 90))),
            timeline(8, &[1], Some((4, 10))),
            timeline(6, &[1], Some((4, 11))),
            timeline(7, &[1], Some((4, 11))),
            timeline(4, &[1], None),
            timeline(5, &[1], None),
            timeline(0, &[1, 2], None),
        ];
        assert!(rising.is_sorted_by(|lower, higher| precedence(lower) < precedence(higher)));
    }

    #[test]
    fn only_another_timeline_of_this_cluster_without_a_common_voter_is_separate() {
        let own = timeline(5, &[1], None);
        assert!(
            are_separate(&own, &timeline(6, &[2], None)) && are_separate(&own, &timeline(0, &[2, 3], None))
        );
        assert!(!are_separate(&own, &timeline(5, &[2], None)));
        assert!(!are_separate(&own, &timeline(0, &[1, 2, 3], None)));
        assert!(!are_separate(
            &own,
            &TimelineReport { cluster_id: "other".into(), ..timeline(6, &[2], None) }
        ));
    }
}
