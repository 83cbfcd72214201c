//! A workload: a name, the cluster that it needs, and the function that drives one cluster and returns figures.
//!
//! The same function runs alternately against Zoolog and the peer. It must leave the cluster usable for the next run, unless the
//! workload uses a fresh cluster per run, and must fail on any incorrect response.
use super::figures::Figure;
use super::server::{Cluster, Kind, Variant};
use anyhow::Result;
use std::time::Duration;

/// The default number of runs per side.
pub(crate) const ROUNDS: usize = 5;
/// The same for workloads whose runs take long.
pub(crate) const ROUNDS_SLOW: usize = 3;

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// How long to measure, for workloads whose length can be chosen.
    pub(crate) seconds: Duration,
    /// Unique for each run on a cluster, including warm-ups, so that names derived from it are new.
    pub(crate) turn: usize,
    /// Whether the figures are discarded, so that baselines can be skipped.
    pub(crate) is_warm_up: bool,
}

/// The state in which a workload needs its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Running and warmed up by the same workload; shared with other workloads.
    Warm,
    /// Newly started for each run, and ready.
    Fresh,
    /// Prepared for each run but not started: the workload calls [`Cluster::spawn`] itself.
    Prepared,
}

/// What the project wants of a figure: the ratio of ours to the peer's, or to a baseline.
///
/// Goals of one workload with the same row and figure are alternatives: reaching one of them is enough.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    /// The row of the goals table that it belongs to.
    pub(crate) row: &'static str,
    /// The name of the figure.
    pub(crate) figure: &'static str,
    /// The minimum ratio for a figure where higher is better, and the maximum for the others.
    pub(crate) ratio: f64,
    /// What the figure is compared with instead of the peer.
    pub(crate) baseline: Option<Baseline>,
}

impl Goal {
    /// The name of the comparison that decides the goal.
    pub(crate) fn label(&self) -> String {
        self.baseline
            .map_or(self.figure.to_owned(), |baseline| format!("{}, against {}", self.figure, baseline.name))
    }
}

/// A limit that no server is expected to beat. Zoolog's runs report it as an additional figure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Baseline {
    /// Its name in the report.
    pub(crate) name: &'static str,
    pub(crate) figure: &'static str,
}

/// Drives one cluster for one run.
pub(crate) type Run = Box<dyn Fn(&mut Cluster, &Plan) -> Result<Vec<Figure>>>;

pub(crate) struct Workload {
    /// Such as `zk/create/100B/32x32/1node`; the parts before the second `/` are its group in the report.
    pub(crate) name: String,
    /// The system that Zoolog is compared with; [`Kind::Zoolog`] if no other supports the workload.
    pub(crate) peer: Kind,
    pub(crate) nodes: usize,
    pub(crate) variant: Variant,
    pub(crate) state: State,
    pub(crate) rounds: usize,
    /// The round trip between the nodes, if they do not use plain loopback.
    pub(crate) round_trip: Option<Duration>,
    pub(crate) goals: Vec<Goal>,
    pub(crate) run: Run,
}

impl Workload {
    /// A workload on warm clusters with default settings, with [`ROUNDS`] runs per side.
    pub(crate) fn new(
        name: impl Into<String>,
        peer: Kind,
        nodes: usize,
        run: impl Fn(&mut Cluster, &Plan) -> Result<Vec<Figure>> + 'static,
    ) -> Workload {
        Workload {
            name: name.into(),
            peer,
            nodes,
            variant: Variant::default(),
            state: State::Warm,
            rounds: ROUNDS,
            round_trip: None,
            goals: Vec::new(),
            run: Box::new(run),
        }
    }

    /// A workload on three nodes with a delay between them.
    pub(crate) fn at_distance(
        name: &str,
        peer: Kind,
        round_trip: Duration,
        run: impl Fn(&mut Cluster, &Plan) -> Result<Vec<Figure>> + 'static,
    ) -> Workload {
        Workload::new(format!("distance/{}ms/{name}", round_trip.as_millis()), peer, 3, run)
            .delayed(round_trip)
    }

    /// Runs the clusters in the namespace of `network`.
    pub(crate) fn delayed(mut self, round_trip: Duration) -> Workload {
        (self.variant.is_delayed, self.round_trip) = (true, Some(round_trip));
        self
    }

    /// Runs the clusters with the settings of `security`.
    pub(crate) fn secure(mut self) -> Workload {
        self.variant.is_secure = true;
        self
    }

    pub(crate) fn variant(mut self, variant: Variant) -> Workload {
        self.variant = variant;
        self
    }

    pub(crate) fn state(mut self, state: State) -> Workload {
        self.state = state;
        self
    }

    pub(crate) fn rounds(mut self, rounds: usize) -> Workload {
        self.rounds = rounds;
        self
    }

    /// Adds a goal: see [`Goal`].
    pub(crate) fn goal(mut self, row: &'static str, figure: &'static str, ratio: f64) -> Workload {
        self.goals.push(Goal { row, figure, ratio, baseline: None });
        self
    }

    /// The same against a baseline.
    pub(crate) fn goal_by(
        mut self,
        baseline: Baseline,
        row: &'static str,
        figure: &'static str,
        ratio: f64,
    ) -> Workload {
        self.goals.push(Goal { row, figure, ratio, baseline: Some(baseline) });
        self
    }
}
