//! Runs workloads turn by turn: ours, the peer's, ours, the peer's.
//!
//! Workloads that follow each other and want the same warm clusters share them. Both sides are warmed up by the workload itself before
//! its turns count, a peer in Java for longer, because its code is compiled while it runs. A workload that fails is reported and left out;
//! the clusters that it may have spoiled are not used again.
use super::figures::{Figure, PER_CPU_SECOND, PER_SECOND};
use super::server::{Cluster, Context, Kind, Variant};
use super::store::{Store, Turns};
use super::workload::{Plan, State, Workload};
use anyhow::{Context as _, Result};
use std::time::Duration;

/// Background work of the last turn (a snapshot, a collection of garbage) shouldn't count for the next.
pub(crate) const SETTLE: Duration = Duration::from_millis(100);

/// A peer that does better by more than this from one turn to the next isn't warm.
const STILL_RISING: f64 = 1.1;
/// So many turns in a row must not rise: one may have been held up, and slow rises add up only over several.
const LEVEL_TURNS: usize = 2;
/// After this a peer counts as warm in any case. Turns with thousands of partitions take so long that few of them are enough.
const WARM_UP_MAX_US: u64 = 60_000_000;

/// How long things take.
pub(crate) struct Lengths {
    pub(crate) turn: Duration,
    /// The peer's warm-up by the first workload of a cluster, for each of its nodes, and by the later ones.
    peer_first: Duration,
    peer_later: Duration,
    /// How many more turns the peer may take to become warm.
    peer_again: usize,
    /// The warm-up of ours.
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

/// What is shared out in a short run. It is to take less than ten minutes on slow machines, too, and some workloads need more than their
/// share for a single turn.
const QUICK_LIMIT_US: u64 = 6 * 60 * 1_000_000;

/// The time of a short run, shared out among its workloads: who is behind it takes one turn only.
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
    warmed: bool,
}

impl Pair {
    fn start(context: &Context, peer: Option<Peer<'_>>, workload: &Workload) -> Result<Pair> {
        let ours = Cluster::start(context, Kind::Zoolog, workload.nodes, workload.variant)?;
        let theirs = peer
            .map(|(context, kind)| Cluster::start(context, kind, workload.nodes, workload.variant))
            .transpose()?;
        Ok(Pair { key: key(workload), ours, theirs, warmed: false })
    }
}

/// Operations per second of processor time, of workloads that have such a figure.
fn throughput(figures: &[Figure]) -> Option<f64> {
    figures.iter().find(|figure| figure.name == PER_CPU_SECOND).map(|figure| figure.value)
}

/// The rate of an open loop, once the closed one that it depends on is measured.
pub(crate) fn rate(workload: &Workload, store: &Store) -> Result<Option<f64>> {
    let Some(other) = &workload.half_of else { return Ok(None) };
    let whole = store.peer_median(other, PER_SECOND);
    Ok(Some(whole.with_context(|| format!("{other} is not measured yet"))? / 2.0))
}

fn key(workload: &Workload) -> (Kind, usize, Variant) {
    (workload.peer, workload.nodes, workload.variant)
}

/// Whom ours is compared with, and where its program is.
type Peer<'a> = (&'a Context, Kind);

/// Runs workloads.
pub(crate) struct Runner<'a> {
    context: &'a Context,
    /// An earlier build of ours, which stands for every peer.
    earlier: Option<&'a Context>,
    /// Of a short run.
    schedule: Option<Schedule>,
    pair: Option<Pair>,
    turns: usize,
}

impl<'a> Runner<'a> {
    /// For a full run, or a short one of so many workloads.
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

    /// Whether a workload that has had so many turns gets another one.
    fn goes_on(&self, workload: &Workload, turns: usize) -> bool {
        let now = crate::now_us(&self.context.clock);
        let is_behind = self.schedule.as_ref().is_some_and(|schedule| schedule.is_behind(now));
        turns == 0 || turns < workload.rounds && !is_behind
    }

    /// Measures one workload. The store has those that it depends on.
    pub(crate) fn measure(&mut self, workload: &Workload, store: &Store) -> Result<Turns> {
        let rate = rate(workload, store)?;
        if let Some(schedule) = &mut self.schedule {
            schedule.begun += 1;
        }
        let mut turns = Turns::default();
        match workload.state {
            State::Warm => self.warm(workload, rate, &mut turns)?,
            State::Fresh | State::Prepared => self.fresh(workload, rate, &mut turns)?,
        }
        Ok(turns)
    }

    fn warm(&mut self, workload: &Workload, rate: Option<f64>, turns: &mut Turns) -> Result<()> {
        let lengths = self.lengths();
        // The pair comes back only after a success.
        let pair = self.pair.take().filter(|pair| pair.key == key(workload));
        let mut pair = match pair {
            Some(pair) => pair,
            None => Pair::start(self.context, self.peer(workload), workload)?,
        };
        self.warm_up(workload, &mut pair.ours, lengths.ours, rate).context("warming up Zoolog")?;
        if let Some(theirs) = pair.theirs.as_mut().filter(|theirs| !theirs.kind().uses_jit()) {
            self.warm_up(workload, theirs, lengths.ours, rate).context("warming up the peer")?;
        } else if let Some(theirs) = &mut pair.theirs {
            // The nodes share the processors, and each has to compile its code. One turn as long as all would outlast sessions that are silent.
            let (length, count) =
                if pair.warmed { (lengths.peer_later, 1) } else { (lengths.peer_first, workload.nodes) };
            for _ in 1..count {
                self.warm_up(workload, theirs, length, rate).context("warming up the peer")?;
            }
            self.warm_peer(workload, theirs, length, rate).context("warming up the peer")?;
        }
        pair.warmed = true;
        while self.goes_on(workload, turns.ours.len()) {
            turns.ours.push(self.shown_turn(workload, &mut pair.ours, rate)?);
            if let Some(theirs) = &mut pair.theirs {
                turns.theirs.push(self.shown_turn(workload, theirs, rate)?);
            }
        }
        self.pair = Some(pair);
        Ok(())
    }

    /// Repeats the workload until the peer does hardly better than before: its code is compiled while it runs, the busiest parts several times.
    fn warm_peer(
        &mut self,
        workload: &Workload,
        theirs: &mut Cluster,
        length: Duration,
        rate: Option<f64>,
    ) -> Result<()> {
        let first = throughput(&self.warm_up(workload, theirs, length, rate)?);
        // The first turn may have made a topic that serves the others, too.
        let begun = crate::now_us(&self.context.clock);
        // What has no rate can't be seen to rise, and may take minutes.
        let Some(mut best) = first else { return Ok(()) };
        let mut level = 0;
        for _ in 0..self.lengths().peer_again {
            if level == LEVEL_TURNS || crate::now_us(&self.context.clock) - begun > WARM_UP_MAX_US {
                break;
            }
            match throughput(&self.warm_up(workload, theirs, self.lengths().peer_later, rate)?) {
                Some(next) if next > best * STILL_RISING => (best, level) = (next, 0),
                _ => level += 1,
            }
        }
        Ok(())
    }

    fn fresh(&mut self, workload: &Workload, rate: Option<f64>, turns: &mut Turns) -> Result<()> {
        // Other clusters would share memory and processors with those that are looked at.
        self.pair = None;
        while self.goes_on(workload, turns.ours.len()) {
            turns.ours.push(self.fresh_turn(workload, (self.context, Kind::Zoolog), rate)?);
            if let Some(peer) = self.peer(workload) {
                turns.theirs.push(self.fresh_turn(workload, peer, rate)?);
            }
        }
        Ok(())
    }

    fn fresh_turn(
        &mut self,
        workload: &Workload,
        (context, kind): Peer<'_>,
        rate: Option<f64>,
    ) -> Result<Vec<Figure>> {
        let start = if workload.state == State::Fresh { Cluster::start } else { Cluster::prepare };
        let mut cluster = start(context, kind, workload.nodes, workload.variant)?;
        self.shown_turn(workload, &mut cluster, rate)
    }

    fn shown_turn(
        &mut self,
        workload: &Workload,
        cluster: &mut Cluster,
        rate: Option<f64>,
    ) -> Result<Vec<Figure>> {
        // What the last turn left to the system to write would be written in this one, and its server would pay for the other's files.
        rustix::fs::sync();
        std::thread::sleep(SETTLE);
        let figures = self.run(workload, cluster, self.lengths().turn, rate, false)?;
        let shown: Vec<String> =
            figures.iter().map(|figure| format!("{} {:.1}", figure.name, figure.value)).collect();
        eprintln!("  {:?}: {}", cluster.kind(), shown.join(", "));
        Ok(figures)
    }

    fn warm_up(
        &mut self,
        workload: &Workload,
        cluster: &mut Cluster,
        seconds: Duration,
        rate: Option<f64>,
    ) -> Result<Vec<Figure>> {
        self.run(workload, cluster, seconds, rate, true)
    }

    fn run(
        &mut self,
        workload: &Workload,
        cluster: &mut Cluster,
        seconds: Duration,
        rate: Option<f64>,
        is_warm_up: bool,
    ) -> Result<Vec<Figure>> {
        self.turns += 1;
        let plan = Plan { seconds, rate, turn: self.turns, is_warm_up };
        let figures = (workload.run)(cluster, &plan).with_context(|| format!("{:?}", cluster.kind()))?;
        cluster.check()?;
        Ok(figures)
    }
}
