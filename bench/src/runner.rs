//! Runs workloads, alternating between Zoolog and the peer.
//!
//! Consecutive workloads that need the same warm clusters share them. Both sides are warmed up by the workload itself before
//! measurement, a JVM peer for longer because of JIT compilation. A workload that fails is reported and omitted, and its clusters
//! are not reused.
use super::figures::{Figure, PER_CPU_SECOND};
use super::network::{self, Network};
use super::server::{Cluster, Context, Kind, Variant};
use super::store::Turns;
use super::workload::{Plan, State, Workload};
use anyhow::{Context as _, Result};
use std::time::Duration;

/// Background work of the previous run (a snapshot, garbage collection) shouldn't count towards the next.
pub(crate) const SETTLE: Duration = Duration::from_millis(100);

/// A peer that improves by more than this factor from one run to the next is not warm yet.
const STILL_RISING: f64 = 1.1;
/// This many consecutive runs must show no improvement: one may have been delayed, and slow improvements only show over several.
const LEVEL_TURNS: usize = 2;
/// The maximum warm-up time of a peer.
const WARM_UP_MAX_US: u64 = 60_000_000;

/// The durations of runs and warm-ups.
pub(crate) struct Lengths {
    pub(crate) turn: Duration,
    /// The peer's warm-up time per node for the first workload on a cluster, and for later workloads.
    peer_first: Duration,
    peer_later: Duration,
    /// How many additional warm-up runs the peer may get.
    peer_again: usize,
    /// Zoolog's warm-up time.
    pub(crate) ours: Duration,
}

pub(crate) const FULL: Lengths = Lengths {
    turn: Duration::from_millis(1_500),
    peer_first: Duration::from_secs(12),
    peer_later: Duration::from_secs(2),
    peer_again: 6,
    ours: Duration::from_secs(1),
};
const QUICK: Lengths = Lengths {
    turn: Duration::from_millis(1_500),
    peer_first: Duration::from_secs(8),
    peer_later: Duration::from_secs(1),
    peer_again: 1,
    ours: Duration::from_millis(500),
};

/// The time budget of a quick run. It should take less than ten minutes even on slow hosts, and some workloads exceed their share
/// in a single run.
const QUICK_LIMIT_US: u64 = 6 * 60 * 1_000_000;

/// Divides the time budget of a quick run among its workloads. A workload that is behind schedule gets only one run.
struct Schedule {
    begun_us: u64,
    share_us: u64,
    /// How many workloads have begun.
    begun: u64,
}

impl Schedule {
    fn new(begun_us: u64, workloads: usize) -> Schedule {
        Schedule { begun_us, share_us: QUICK_LIMIT_US / workloads.max(1) as u64, begun: 0 }
    }

    fn is_behind(&self, now_us: u64) -> bool {
        now_us - self.begun_us > self.share_us * self.begun
    }
}

/// The clusters that workloads share.
struct Pair {
    key: (Kind, usize, Variant),
    ours: Cluster,
    theirs: Option<Cluster>,
    /// The delayed link, which both clusters use.
    network: Option<Network>,
    warmed: bool,
}

impl Pair {
    fn start(context: &Context, peer: Option<Peer<'_>>, workload: &Workload) -> Result<Pair> {
        let network = workload.round_trip.map(Network::enter).transpose()?;
        let mut ours = Cluster::start(context, Kind::Zoolog, workload.nodes, workload.variant)?;
        let mut theirs = peer
            .map(|(context, kind)| Cluster::start(context, kind, workload.nodes, workload.variant))
            .transpose()?;
        for cluster in theirs.iter_mut().chain([&mut ours]) {
            cluster.filter = network.as_ref().map(|network| network.filter.clone());
        }
        Ok(Pair { key: key(workload), ours, theirs, network, warmed: false })
    }
}

/// Operations per second of CPU time, for workloads that have such a figure.
fn throughput(figures: &[Figure]) -> Option<f64> {
    figures.iter().find(|figure| figure.name == PER_CPU_SECOND).map(|figure| figure.value)
}

fn key(workload: &Workload) -> (Kind, usize, Variant) {
    (workload.peer, workload.nodes, workload.variant)
}

/// The system that Zoolog is compared with, and the location of its binary.
type Peer<'a> = (&'a Context, Kind);

/// Runs workloads.
pub(crate) struct Runner<'a> {
    context: &'a Context,
    /// An earlier Zoolog build, which replaces every peer.
    earlier: Option<&'a Context>,
    /// Present in a quick run.
    schedule: Option<Schedule>,
    pair: Option<Pair>,
    turns: usize,
}

impl<'a> Runner<'a> {
    /// For a full run, or a quick run of this many workloads.
    pub(crate) fn new(context: &'a Context, quick: Option<usize>) -> Runner<'a> {
        let schedule = quick.map(|workloads| Schedule::new(crate::now_us(&context.clock), workloads));
        Runner { context, earlier: None, schedule, pair: None, turns: 0 }
    }

    /// For a comparison with an earlier build.
    pub(crate) fn beside(context: &'a Context, earlier: &'a Context) -> Runner<'a> {
        Runner { earlier: Some(earlier), ..Runner::new(context, None) }
    }

    fn peer(&self, workload: &Workload) -> Option<Peer<'a>> {
        let peer = (workload.peer != Kind::Zoolog).then_some((self.context, workload.peer));
        self.earlier.map(|earlier| (earlier, Kind::Zoolog)).or(peer)
    }

    fn lengths(&self) -> &'static Lengths {
        if self.schedule.is_some() { &QUICK } else { &FULL }
    }

    /// Whether a workload that has had `turns` runs gets another one.
    fn needs_another_turn(&self, workload: &Workload, turns: usize) -> bool {
        let now = crate::now_us(&self.context.clock);
        let is_behind = self.schedule.as_ref().is_some_and(|schedule| schedule.is_behind(now));
        turns == 0 || turns < workload.rounds && !is_behind
    }

    /// Measures one workload.
    pub(crate) fn measure(&mut self, workload: &Workload) -> Result<Turns> {
        if let Some(schedule) = &mut self.schedule {
            schedule.begun += 1;
        }
        let mut turns = Turns::default();
        match workload.state {
            State::Warm => self.warm(workload, &mut turns)?,
            State::Fresh | State::Prepared => self.fresh(workload, &mut turns)?,
        }
        Ok(turns)
    }

    fn warm(&mut self, workload: &Workload, turns: &mut Turns) -> Result<()> {
        let lengths = self.lengths();
        // The pair is only put back after a success.
        let pair = self.pair.take().filter(|pair| pair.key == key(workload));
        let mut pair = match pair {
            Some(pair) => pair,
            None => Pair::start(self.context, self.peer(workload), workload)?,
        };
        if let Some((network, round_trip)) = pair.network.as_ref().zip(workload.round_trip) {
            network.set_round_trip(round_trip);
        }
        self.warm_up(workload, &mut pair.ours, lengths.ours).context("warming up Zoolog")?;
        if let Some(theirs) = pair.theirs.as_mut().filter(|theirs| !theirs.kind().uses_jit()) {
            self.warm_up(workload, theirs, lengths.ours).context("warming up the peer")?;
        } else if let Some(theirs) = &mut pair.theirs {
            // The nodes share the CPUs, and each must JIT-compile its code. One run of the total length would outlast idle
            // sessions.
            let (length, count) =
                if pair.warmed { (lengths.peer_later, 1) } else { (lengths.peer_first, workload.nodes) };
            for _ in 1..count {
                self.warm_up(workload, theirs, length).context("warming up the peer")?;
            }
            self.warm_peer(workload, theirs, length).context("warming up the peer")?;
        }
        pair.warmed = true;
        while self.needs_another_turn(workload, turns.ours.len()) {
            turns.ours.push(self.shown_turn(workload, &mut pair.ours)?);
            if let Some(theirs) = &mut pair.theirs {
                turns.theirs.push(self.shown_turn(workload, theirs)?);
            }
        }
        self.pair = Some(pair);
        Ok(())
    }

    /// Repeats the workload until the peer hardly improves. Its code is JIT-compiled, the hottest parts several times.
    fn warm_peer(&mut self, workload: &Workload, theirs: &mut Cluster, length: Duration) -> Result<()> {
        let first = throughput(&self.warm_up(workload, theirs, length)?);
        // The first run may have created a topic that later runs reuse.
        let begun = crate::now_us(&self.context.clock);
        // Without a rate, improvement can't be detected, and a run may take minutes.
        let Some(mut best) = first else { return Ok(()) };
        let mut level = 0;
        for _ in 0..self.lengths().peer_again {
            if level == LEVEL_TURNS || crate::now_us(&self.context.clock) - begun > WARM_UP_MAX_US {
                break;
            }
            match throughput(&self.warm_up(workload, theirs, self.lengths().peer_later)?) {
                Some(next) if next > best * STILL_RISING => (best, level) = (next, 0),
                _ => level += 1,
            }
        }
        Ok(())
    }

    fn fresh(&mut self, workload: &Workload, turns: &mut Turns) -> Result<()> {
        // Other clusters would compete for memory and CPU with those being measured.
        self.pair = None;
        while self.needs_another_turn(workload, turns.ours.len()) {
            turns.ours.push(self.fresh_turn(workload, (self.context, Kind::Zoolog))?);
            if let Some(peer) = self.peer(workload) {
                turns.theirs.push(self.fresh_turn(workload, peer)?);
            }
        }
        Ok(())
    }

    fn fresh_turn(&mut self, workload: &Workload, (context, kind): Peer<'_>) -> Result<Vec<Figure>> {
        let start = if workload.state == State::Fresh { Cluster::start } else { Cluster::prepare };
        let mut cluster = start(context, kind, workload.nodes, workload.variant)?;
        self.shown_turn(workload, &mut cluster)
    }

    fn shown_turn(&mut self, workload: &Workload, cluster: &mut Cluster) -> Result<Vec<Figure>> {
        // Otherwise the previous run's dirty pages would be written during this run, and one server would pay for the other's
        // files.
        rustix::fs::sync();
        std::thread::sleep(SETTLE);
        let mut figures = self.run(workload, cluster, self.lengths().turn, false)?;
        if workload.round_trip.is_some() {
            figures.extend(network::in_round_trips(cluster.clock(), &figures)?);
        }
        let shown: Vec<String> =
            figures.iter().map(|figure| format!("{} {:.2}", figure.name, figure.value)).collect();
        eprintln!("  {:?}: {}", cluster.kind(), shown.join(", "));
        Ok(figures)
    }

    fn warm_up(
        &mut self,
        workload: &Workload,
        cluster: &mut Cluster,
        seconds: Duration,
    ) -> Result<Vec<Figure>> {
        self.run(workload, cluster, seconds, true)
    }

    fn run(
        &mut self,
        workload: &Workload,
        cluster: &mut Cluster,
        seconds: Duration,
        is_warm_up: bool,
    ) -> Result<Vec<Figure>> {
        self.turns += 1;
        let plan = Plan { seconds, turn: self.turns, is_warm_up };
        let figures = (workload.run)(cluster, &plan).with_context(|| format!("{:?}", cluster.kind()))?;
        cluster.check()?;
        Ok(figures)
    }
}
