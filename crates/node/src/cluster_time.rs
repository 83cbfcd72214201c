//! The cluster time: the median of the clocks of the voters and this node. It replaces the wall clock of the whole node.
//!
//! Each node reads the voters' clocks every few seconds, and extrapolates with its monotonic clock in between. It uses its own
//! wall clock while that is close to the cluster time, and ignores a jump of it at once.
//!
//! Invariants: data expires only by a time that a majority of the clocks has reached. While the reachable clocks disagree and
//! no majority decides, expiry uses the earliest possible cluster time, and timestamps use this node's own clock. Only if that clock
//! is behind a cluster time that the node has recorded earlier do they use the latest, so that new data does not look old.
use crate::data_dirs::ZNODES_DIR;
use crate::node_query::{self, Reply};
use base::{Clock, Disk, OpenMode, World};
use ensemble::Ensemble;
use net::Peers;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// Clocks that differ by at most this much agree.
const TOLERANCE_MS: u64 = 2_000;
/// A clock that differs from the cluster time by more than this is reported.
const SKEW_REPORTED_MS: u64 = 10_000;
/// How often the clocks are read, and how often until a majority has responded.
const INTERVAL: Duration = Duration::from_secs(2);
const FIRST_INTERVAL: Duration = Duration::from_millis(250);
/// How long a start waits for the cluster time once the node has a quorum.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// Holds a time that a majority of the clocks had reached. It is fsynced, because a power loss can also reset the clock.
const RECORD_FILE: &str = ".zoolog_cluster_time";
const RECORD_BYTES_MAX: u64 = 32;
/// How far the cluster time moves before it is recorded again.
const RECORD_INTERVAL_MS: u64 = 600_000;
/// The kind of the problem.
const PROBLEM: &str = "clock_skew";

/// In place of an offset: use the machine's clock.
const SYSTEM: i64 = i64::MIN;
/// In place of the offset for expiry: nothing expires yet.
const UNKNOWN: i64 = i64::MAX;

/// The range that contains the cluster time, as offsets from this node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Estimate {
    earliest: i64,
    latest: i64,
}

/// The last reading of each node's clock, as an offset from this node's monotonic clock.
#[derive(Default)]
struct LastReadings(BTreeMap<i32, i64>);

impl LastReadings {
    /// Stores a reading, and returns it if it agrees with the previous one of that clock.
    ///
    /// The readings of a round are not simultaneous, so clocks that are wrong one after another can look like a majority.
    /// Clocks that are unchanged since the previous round had their offsets at the same time, between the rounds. A first
    /// reading counts only while the node `is_starting`, because it has no other time for its timestamps.
    fn confirm(&mut self, id: i32, offset: i64, is_starting: bool) -> Option<i64> {
        let last = self.0.insert(id, offset);
        last.map_or(is_starting, |last| last.abs_diff(offset) <= TOLERANCE_MS).then_some(offset)
    }
}

/// A clock that shows the cluster time.
pub(crate) struct ClusterClock {
    system: Arc<dyn Clock>,
    earliest: AtomicI64,
    latest: AtomicI64,
    /// The offset for timestamps, between the earliest and the latest.
    current: AtomicI64,
    /// The time that was last read from [`RECORD_FILE`] or is being written to it, or 0.
    recorded_ms: AtomicI64,
    has_estimate: watch::Sender<bool>,
    is_awaited: Notify,
}

impl ClusterClock {
    /// Replaces the clock of `world`. A node that can have peers expires nothing until [`ClusterClock::synchronize`] has read the
    /// voters' clocks, or has found that it is the only voter.
    pub(crate) fn install(world: &mut World, can_have_peers: bool) -> Arc<ClusterClock> {
        let clock = Arc::new(ClusterClock {
            system: world.clock.clone(),
            earliest: AtomicI64::new(if can_have_peers { UNKNOWN } else { SYSTEM }),
            latest: AtomicI64::new(SYSTEM),
            current: AtomicI64::new(SYSTEM),
            recorded_ms: AtomicI64::new(0),
            has_estimate: watch::Sender::new(!can_have_peers),
            is_awaited: Notify::new(),
        });
        world.clock = clock.clone();
        clock
    }

    /// The machine's time, and the cluster time if a majority has determined it.
    pub(crate) fn readings(&self) -> (i64, Option<i64>) {
        (self.system.wall_ms(), self.decided().map(|offset| self.elapsed_ms().saturating_add(offset)))
    }

    /// Waits for a limited time until the clocks of a majority have been read, so that the first timestamps are right.
    pub(crate) async fn until_known(&self) {
        if !*self.has_estimate.borrow() {
            self.is_awaited.notify_one();
            let mut has_estimate = self.has_estimate.subscribe();
            let _in_time = tokio::time::timeout(START_TIMEOUT, has_estimate.wait_for(|it| *it)).await.is_ok();
        }
    }

    /// Keeps the cluster time up to date until the future is dropped.
    pub(crate) async fn synchronize(self: Arc<Self>, ensemble: Ensemble, peers: Peers) {
        let (world, file) = (ensemble.world(), ensemble.config().dir.join(ZNODES_DIR).join(RECORD_FILE));
        let recorded = world.disk.read_file(&file, RECORD_BYTES_MAX).unwrap_or_default();
        self.recorded_ms.store(String::from_utf8_lossy(&recorded).trim().parse().unwrap_or(0), Relaxed);
        let (mut last, mut has_write_failed) = (LastReadings::default(), false);
        loop {
            self.read_clocks(&ensemble, &peers, &mut last).await;
            self.report_skew(world);
            has_write_failed = self.record(world, &file, has_write_failed).await;
            let pause = if *self.has_estimate.borrow() { INTERVAL } else { FIRST_INTERVAL };
            let _awaited = tokio::time::timeout(pause, self.is_awaited.notified()).await;
        }
    }

    async fn read_clocks(&self, ensemble: &Ensemble, peers: &Peers, last: &mut LastReadings) {
        let (own_id, voters) = (ensemble.config().node_id, ensemble.voter_ids());
        if voters == [own_id] {
            self.set(Estimate { earliest: SYSTEM, latest: SYSTEM });
            // Another thread may have added a voter in between.
            if ensemble.voter_ids() != voters {
                self.ignore_jumps();
            }
            return;
        }
        let others: Vec<i32> = voters.into_iter().filter(|id| *id != own_id).collect();
        let mut queries = JoinSet::new();
        for (id, address) in others.iter().filter_map(|id| Some((*id, ensemble.address_of(*id)?))) {
            let (query, clock) = (node_query::query(peers.clone(), address, Vec::new()), self.system.clone());
            queries.spawn(base::boxed(async move {
                let sent_ms = clock.monotonic_ms();
                (id, query.await, sent_ms, clock.monotonic_ms())
            }));
        }
        last.0.retain(|id, _| *id == own_id || others.contains(id));
        let is_starting = !*self.has_estimate.borrow();
        let own = last.confirm(own_id, self.system.wall_ms() - self.elapsed_ms(), is_starting);
        let mut offsets: Vec<i64> = own.into_iter().collect();
        let (mut previous, mut outcome) = (self.decided(), None);
        while let Some(Ok((id, reply, sent_ms, received_ms))) = queries.join_next().await {
            let offset_of = |time_ms: i64| time_ms.saturating_sub(received_ms.cast_signed());
            match reply {
                // A pause of this process can outlast the timeout.
                Reply::Report(report) if report.node_id == id && received_ms - sent_ms < TOLERANCE_MS => {
                    offsets.extend(last.confirm(id, offset_of(report.system_time_ms), is_starting));
                    previous =
                        previous.or((report.cluster_time_ms >= 0).then(|| offset_of(report.cluster_time_ms)));
                }
                _ => continue,
            }
            outcome = estimate(&mut offsets, others.len() + 1, previous);
            // A decision need not wait for a voter that does not respond.
            outcome.iter().filter(|it| it.earliest == it.latest).for_each(|decided| self.set(*decided));
        }
        outcome.into_iter().for_each(|estimate| self.set(estimate));
    }

    /// Records the cluster time if a majority has determined it and the record is outdated.
    /// Writes the cluster time if it has moved far enough or the last write `has_failed`. Returns whether a write is still needed.
    async fn record(&self, world: &World, file: &Path, has_failed: bool) -> bool {
        let is_due = |time_ms: &i64| {
            has_failed || time_ms.abs_diff(self.recorded_ms.load(Relaxed)) >= RECORD_INTERVAL_MS
        };
        let Some(time_ms) = self.readings().1.filter(is_due) else { return has_failed };
        self.recorded_ms.store(time_ms, Relaxed);
        let (disk, file) = (world.disk.clone(), file.to_owned());
        let write = move || write_record(&*disk, &file, time_ms);
        let (Ok(Err(error)) | Err(error)) = world.workers.blocking(write).await else { return false };
        if !has_failed {
            tracing::warn!(%error, "cannot write the cluster time to {RECORD_FILE}; retrying");
        }
        true
    }

    fn set(&self, estimate: Estimate) {
        let system_ms = self.system.wall_ms();
        let is_behind = system_ms.saturating_add_unsigned(TOLERANCE_MS) < self.recorded_ms.load(Relaxed);
        let own = if is_behind { estimate.latest } else { system_ms - self.elapsed_ms() };
        debug_assert!(estimate.earliest <= estimate.latest, "{estimate:?}");
        self.current.store(own.max(estimate.earliest).min(estimate.latest), Relaxed);
        self.latest.store(estimate.latest, Relaxed);
        self.earliest.store(estimate.earliest, Relaxed);
        self.has_estimate.send_replace(true);
    }

    fn decided(&self) -> Option<i64> {
        let earliest = self.earliest.load(Relaxed);
        (earliest != SYSTEM && earliest == self.latest.load(Relaxed)).then_some(earliest)
    }

    fn elapsed_ms(&self) -> i64 {
        self.system.monotonic_ms().cast_signed()
    }

    #[inline]
    fn time_at(&self, offset: i64) -> i64 {
        let system_ms = self.system.wall_ms();
        if offset == SYSTEM {
            return system_ms;
        }
        let cluster_ms = self.elapsed_ms().saturating_add(offset);
        if system_ms.abs_diff(cluster_ms) <= TOLERANCE_MS { system_ms } else { cluster_ms }
    }

    fn report_skew(&self, world: &World) {
        if !*self.has_estimate.borrow() {
            return;
        }
        let spread_ms = self.expiry_ms().abs_diff(self.time_at(self.latest.load(Relaxed)));
        let ahead_ms = -self.correction_ms();
        let message = if spread_ms > SKEW_REPORTED_MS {
            format!(
                "the clocks of the running nodes differ by {} s, and no majority of the voters agrees; data expires by the \
                 earliest clock until you correct it or start the other voters",
                spread_ms / 1000
            )
        } else if ahead_ms.unsigned_abs() > SKEW_REPORTED_MS {
            format!(
                "the clock is {} s {} the cluster time, which the node uses instead; correct the clock",
                ahead_ms.unsigned_abs() / 1000,
                if ahead_ms > 0 { "ahead of" } else { "behind" }
            )
        } else {
            if world.problems.clear(PROBLEM, "") {
                tracing::info!("the clock agrees with the cluster time again");
            }
            return;
        };
        if world.problems.raise(PROBLEM, "", message.clone()) {
            tracing::error!("{message}");
        }
    }
}

impl Clock for ClusterClock {
    fn wall_ms(&self) -> i64 {
        self.time_at(self.current.load(Relaxed))
    }

    fn expiry_ms(&self) -> i64 {
        match self.earliest.load(Relaxed) {
            UNKNOWN => 0,
            offset => self.time_at(offset),
        }
    }

    fn correction_ms(&self) -> i64 {
        let correction_ms = self.wall_ms().saturating_sub(self.system.wall_ms());
        if correction_ms.unsigned_abs() <= TOLERANCE_MS { 0 } else { correction_ms }
    }

    /// Extrapolates from the machine's time until the new voters' clocks count, which takes two rounds. `latest` is unchanged,
    /// so that this time is not taken for the decision of a majority.
    fn ignore_jumps(&self) {
        let offset = self.system.wall_ms() - self.elapsed_ms();
        if self.earliest.compare_exchange(SYSTEM, offset, Relaxed, Relaxed).is_ok() {
            self.current.store(offset, Relaxed);
        }
    }

    fn monotonic_ms(&self) -> u64 {
        self.system.monotonic_ms()
    }

    fn monotonic_us(&self) -> u64 {
        self.system.monotonic_us()
    }
}

/// Overwrites [`RECORD_FILE`] in place, which needs no free space after the first time.
fn write_record(disk: &dyn Disk, path: &Path, time_ms: i64) -> io::Result<()> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    file.write_all_at(format!("{time_ms:020}\n").as_bytes(), 0)?;
    file.sync_data()?;
    path.parent().map_or(Ok(()), |directory| disk.sync_dir(directory))
}

/// The median of `count` clocks, of which `offsets` are known. `None` unless these are a majority. Where the unknown clocks
/// would decide, a `previous` cluster time is kept if the known ones allow it.
fn estimate(offsets: &mut [i64], count: usize, previous: Option<i64>) -> Option<Estimate> {
    offsets.sort_unstable();
    let majority = count / 2 + 1;
    let (earliest, latest) = (offsets[offsets.len().checked_sub(majority)?], offsets[majority - 1]);
    let decided = match earliest.abs_diff(latest) <= TOLERANCE_MS {
        true => Some(earliest),
        false => previous.map(|previous| previous.clamp(earliest, latest)),
    };
    Some(
        decided.map_or(Estimate { earliest, latest }, |offset| Estimate { earliest: offset, latest: offset }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000_000;
    const YEAR: i64 = 365 * 86_400_000;

    fn range(offsets: &[i64], count: usize, previous: Option<i64>) -> Option<(i64, i64)> {
        estimate(&mut offsets.to_vec(), count, previous).map(|it| (it.earliest, it.latest))
    }

    #[test]
    fn a_minority_of_wrong_clocks_does_not_move_the_cluster_time() {
        for wrong in [0, NOW - YEAR, NOW + YEAR] {
            assert_eq!(range(&[wrong, NOW, NOW], 3, None), Some((NOW, NOW)));
            assert_eq!(range(&[wrong, NOW, NOW, NOW], 4, Some(wrong)), Some((NOW, NOW)));
            assert_eq!(range(&[wrong, wrong, NOW, NOW, NOW], 5, None), Some((NOW, NOW)));
            assert_eq!(range(&[wrong, NOW], 3, Some(NOW)), Some((NOW, NOW)), "one voter is down");
            assert_eq!(range(&[wrong], 3, Some(NOW)), None, "the node is isolated");
        }
    }

    #[test]
    fn a_majority_moves_the_cluster_time_and_a_tie_leaves_it_open() {
        assert_eq!(range(&[NOW + YEAR, NOW + YEAR], 3, Some(NOW)), Some((NOW + YEAR, NOW + YEAR)));
        assert_eq!(range(&[NOW + YEAR, NOW], 3, None), Some((NOW, NOW + YEAR)));
    }

    /// The cluster time of three voters after each round of readings. The node starts with the first round.
    fn times_after(rounds: &[[Option<i64>; 3]]) -> Vec<i64> {
        let (mut last, mut time, mut times) = (LastReadings::default(), None, Vec::new());
        for round in rounds {
            let confirm = |(id, offset): (i32, &Option<i64>)| last.confirm(id, (*offset)?, time.is_none());
            let mut offsets: Vec<i64> = (0..).zip(round).filter_map(confirm).collect();
            time = estimate(&mut offsets, 3, time).map(|it| it.earliest).or(time);
            times.push(time.unwrap());
        }
        times
    }

    #[test]
    fn clocks_that_are_wrong_one_after_another_are_not_a_majority() {
        for wrong in [Some(NOW - YEAR), Some(NOW + YEAR)] {
            let right = Some(NOW);
            // Twice, a clock is read just before its correction, and the next one just after its jump.
            let rounds = [[wrong, right, right], [wrong, wrong, right], [right, wrong, wrong], [right; 3]];
            assert_eq!(times_after(&rounds), [NOW; 4]);
            let rounds = [[right, right, None], [wrong, right, None], [wrong, right, wrong]];
            assert_eq!(times_after(&rounds), [NOW; 3], "a voter responds for the first time");
        }
    }

    #[test]
    fn a_jump_of_a_majority_counts_from_its_second_reading() {
        for moved in [NOW - YEAR, NOW + YEAR] {
            let after = [Some(moved), Some(moved), Some(NOW)];
            assert_eq!(times_after(&[[Some(NOW); 3], after, after]), [NOW, NOW, moved]);
        }
    }

    struct Machine(AtomicI64);

    impl Clock for Machine {
        fn wall_ms(&self) -> i64 {
            self.0.load(Relaxed)
        }

        fn monotonic_ms(&self) -> u64 {
            0
        }

        fn monotonic_us(&self) -> u64 {
            0
        }
    }

    #[test]
    fn in_a_tie_a_node_uses_its_own_clock_unless_that_has_gone_back() {
        let times = |own: i64, other: i64, recorded_ms: i64| {
            let mut world = World { clock: Arc::new(Machine(AtomicI64::new(own))), ..World::system() };
            let clock = ClusterClock::install(&mut world, true);
            clock.recorded_ms.store(recorded_ms, Relaxed);
            clock.set(estimate(&mut [own, other], 3, None).unwrap());
            clock.report_skew(&world);
            assert!(world.problems.list()[0].message.contains("no majority"));
            (world.clock.wall_ms(), world.clock.expiry_ms())
        };
        for recorded_ms in [0, NOW - 60_000] {
            assert_eq!(times(NOW, NOW + YEAR, recorded_ms), (NOW, NOW));
            assert_eq!(times(NOW, NOW - YEAR, recorded_ms), (NOW, NOW - YEAR));
            assert_eq!(times(NOW + YEAR, NOW, recorded_ms), (NOW + YEAR, NOW));
        }
        assert_eq!(times(NOW - YEAR, NOW, NOW - 60_000), (NOW, NOW - YEAR));
    }

    #[tokio::test]
    async fn a_failed_write_of_the_cluster_time_is_repeated_in_the_next_round() {
        let mut world = World { clock: Arc::new(Machine(AtomicI64::new(NOW))), ..World::system() };
        let (clock, root) = (ClusterClock::install(&mut world, true), tempfile::tempdir().unwrap());
        let directory = root.path().join(ZNODES_DIR);
        let file = directory.join(RECORD_FILE);
        clock.set(Estimate { earliest: NOW, latest: NOW });
        assert!(clock.record(&world, &file, false).await, "the directory is missing");
        std::fs::create_dir(&directory).unwrap();
        assert!(!clock.record(&world, &file, true).await);
        assert_eq!(std::fs::read_to_string(&file).unwrap().trim().parse(), Ok(NOW));
        std::fs::remove_file(&file).unwrap();
        assert!(!clock.record(&world, &file, false).await);
        assert!(!file.exists(), "the next write is due in ten minutes");
    }

    #[test]
    fn a_single_voter_follows_its_clock_only_until_it_adds_a_voter() {
        for jump in [-YEAR, YEAR] {
            let machine = Arc::new(Machine(AtomicI64::new(NOW + jump)));
            let mut world = World { clock: machine.clone(), ..World::system() };
            let clock = ClusterClock::install(&mut world, false);
            machine.0.store(NOW, Relaxed);
            world.clock.ignore_jumps();
            machine.0.store(NOW + jump, Relaxed);
            assert_eq!((world.clock.wall_ms(), world.clock.expiry_ms()), (NOW, NOW));
            world.clock.ignore_jumps();
            assert_eq!((world.clock.wall_ms(), world.clock.expiry_ms()), (NOW, NOW), "a third voter");
            assert_eq!(clock.readings(), (NOW + jump, None), "no majority has decided");
        }
    }

    #[test]
    fn nothing_expires_before_the_first_reading_and_a_jump_is_ignored_before_the_next() {
        let machine = Arc::new(Machine(AtomicI64::new(NOW)));
        let mut world = World { clock: machine.clone(), ..World::system() };
        let clock = ClusterClock::install(&mut world, true);
        assert_eq!((world.clock.wall_ms(), world.clock.expiry_ms()), (NOW, 0));
        clock.set(Estimate { earliest: NOW - 5, latest: NOW - 5 });
        assert_eq!((world.clock.wall_ms(), world.clock.expiry_ms()), (NOW, NOW));
        machine.0.store(NOW + YEAR, Relaxed);
        assert_eq!((world.clock.wall_ms(), world.clock.expiry_ms()), (NOW - 5, NOW - 5));
        clock.report_skew(&world);
        assert!(world.problems.list()[0].message.contains("31536000 s ahead of the cluster time"));
        machine.0.store(NOW, Relaxed);
        clock.report_skew(&world);
        assert_eq!(world.problems.list(), []);
    }
}
