//! Scenarios: plans that concentrate on one kind of fault, so that few seeds reach its rare states and stricter invariants apply.
use super::plan::{Fault, Plan};
use super::random::SeededRandom;
use controller::ClusterLevel;

/// The kind of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// A random subset of the faults, from the first start on
    Mixed,
    /// All nodes stop, a minority loses data, and they return in any order
    FullStop,
    /// A partition leader is cut off from its peers, or frozen, for longer than its session lasts
    CutOff,
    /// Disks fill up and are freed
    FullDisk,
    /// Bits flip in all kinds of files
    BitFlips,
    /// Nodes start at the previous cluster level and are upgraded one by one
    Upgrade,
    /// Disks are slow, and partition files hang
    SlowDisks,
    /// All nodes lose their unflushed pages at once
    PowerOutage,
    /// A node is added, drained and lost, and a disk fills up, while nodes fail during the moves
    Balancing,
    /// A follower restarts from the bucket, and a leader fails while the bucket is unavailable
    BucketOutage,
    /// All disks are replaced, one by one, while the bucket is unavailable
    ReplacedDisks,
    /// A replica that lacks uploaded records is elected
    UncleanElection,
    /// Retention, DeleteRecords, disabling of tiered storage and topic deletion
    RemoteDeletion,
    /// Any subset of the nodes returns to an earlier state, with or without a new timeline
    Rollback,
    /// Copies of a cluster share its bucket, and the cluster and the bucket return to earlier states
    BucketHistory,
    /// Brokers lose the quorum and keep replicating: all of them, a leader alone, or a whole ISR
    NoQuorum,
    /// A copy of a running node's disk is started on another machine
    Clone,
    /// Two nodes start with each other's disks
    SwappedDisks,
    /// A replica loses a segment, goes back to an earlier state, or has other records in the same epoch
    ChangedLogs,
    /// One clock at a time is wrong by years, while retention runs
    ClockJumps,
    /// A second cluster follows the first, takes over when that is lost, and hands back to it
    Standby,
    /// A second cluster follows the first, forwards writes, and is promoted, demoted and promoted again
    Migration,
}

impl Scenario {
    /// Consecutive seeds take turns. Seeds 0 to 8, 29 to 35, and 42 cover every scenario that a seed can select.
    pub(super) fn of_seed(seed: u64) -> Scenario {
        match seed % 16 {
            10 | 11 if seed % 64 >= 32 => Scenario::Rollback,
            0 if seed % 64 == 32 => Scenario::Clone,
            1 if seed % 64 == 33 => Scenario::SwappedDisks,
            2 if seed % 64 == 34 => Scenario::ChangedLogs,
            3 if seed % 64 == 35 => Scenario::ClockJumps,
            1 | 9 => Scenario::FullStop,
            2 => Scenario::CutOff,
            3 => Scenario::FullDisk,
            4 | 12 => Scenario::BitFlips,
            5 => Scenario::Upgrade,
            6 => Scenario::SlowDisks,
            7 => Scenario::PowerOutage,
            8 => Scenario::Balancing,
            13 if is_tiered_seed(seed) => Scenario::BucketOutage,
            14 if is_tiered_seed(seed) => Scenario::UncleanElection,
            15 if is_tiered_seed(seed) => Scenario::RemoteDeletion,
            _ => Scenario::Mixed,
        }
    }

    /// Whether committed entries of the znode log are never replaced.
    pub(super) fn has_one_history(self) -> bool {
        self != Scenario::Rollback
    }

    /// The text of a scenario that consists of the generator's steps.
    pub(super) fn steps(self) -> Option<&'static str> {
        match self {
            Scenario::Standby => Some(include_str!("../../scenarios/standby.steps")),
            Scenario::Migration => Some(include_str!("../../scenarios/migration.steps")),
            _ => None,
        }
    }

    pub(super) fn needs_tiering(self) -> bool {
        matches!(
            self,
            Scenario::BucketOutage
                | Scenario::ReplacedDisks
                | Scenario::UncleanElection
                | Scenario::RemoteDeletion
        )
    }

    /// The plan of a run. `nodes` overrides the number of nodes; `brokers` applies only to [`Scenario::Mixed`].
    pub(super) fn plan(self, rng: &mut SeededRandom, nodes: Option<usize>, brokers: Option<bool>) -> Plan {
        let (faults, fault_phase_ms): (&[Fault], u64) = match self {
            Scenario::Mixed => return Plan::of(rng, nodes, brokers),
            Scenario::BucketHistory => return Plan { scenario: self, ..Plan::fault_free(1) },
            Scenario::Standby | Scenario::Migration => unreachable!("{self:?} is a step list"),
            Scenario::FullStop => (&[Fault::FullStop], 5_000),
            Scenario::CutOff => (&[Fault::CutOff, Fault::CutOff, Fault::Freeze], 4_000),
            Scenario::FullDisk => (&[Fault::DiskFills], 2_000),
            Scenario::BitFlips => (&[Fault::BitFlip], 4_000),
            Scenario::Upgrade => (&[Fault::Upgrade, Fault::Upgrade, Fault::Kill, Fault::FullStop], 3_000),
            Scenario::SlowDisks => (&[Fault::DiskStalls], 2_000),
            Scenario::PowerOutage => (&[Fault::PowerOutage], 3_000),
            Scenario::Rollback => {
                (&[Fault::Kill, Fault::Power, Fault::Stop, Fault::Pause, Fault::Isolate, Fault::Voters], 0)
            }
            Scenario::NoQuorum => {
                (&[Fault::QuorumCut, Fault::QuorumCut, Fault::Kill, Fault::Pause, Fault::CutOneWay], 4_000)
            }
            Scenario::Clone
            | Scenario::SwappedDisks
            | Scenario::ReplacedDisks
            | Scenario::ChangedLogs
            | Scenario::ClockJumps => (&[], 0),
            Scenario::Balancing
            | Scenario::BucketOutage
            | Scenario::UncleanElection
            | Scenario::RemoteDeletion => (
                &[
                    Fault::Kill,
                    Fault::Power,
                    Fault::DieWriting,
                    Fault::Stop,
                    Fault::Pause,
                    Fault::CutOneWay,
                    Fault::Isolate,
                ],
                1_000,
            ),
        };
        let sizes: &[usize] =
            if self == Scenario::PowerOutage { &[1, 1, 3] } else { &[3, 3, 3, 3, 3, 3, 4, 5] };
        let nodes = nodes.unwrap_or_else(|| *rng.pick(sizes));
        let nodes = match self {
            // The last node starts later.
            Scenario::Balancing => nodes.max(3) + 1,
            // The quorum must survive the failure of two replicas.
            Scenario::UncleanElection | Scenario::NoQuorum => nodes.max(5),
            Scenario::BucketOutage | Scenario::ReplacedDisks | Scenario::RemoteDeletion => nodes.max(3),
            Scenario::Clone | Scenario::SwappedDisks | Scenario::ChangedLogs | Scenario::ClockJumps => {
                nodes.max(3)
            }
            _ => nodes,
        };
        let mut plan = Plan {
            scenario: self,
            clients: 1,
            agents: Some((1, 0)),
            has_groups: self == Scenario::Upgrade || rng.chance(250),
            think_ms: 60,
            faults: faults.to_vec(),
            fault_phase_ms,
            fault_every_ms: 400,
            ..Plan::of(rng, Some(nodes), Some(true))
        };
        plan.faulty = plan.fair.clone();
        plan.levels = vec![ClusterLevel::CURRENT; nodes];
        match self {
            Scenario::Upgrade => plan.levels = vec![ClusterLevel::PREVIOUS; nodes],
            Scenario::SlowDisks => {
                plan.clients = 3;
                plan.settings.separates_broker = true;
                plan.settings.election_ms = 300;
            }
            Scenario::PowerOutage => plan.settings.durable = rng.chance(500),
            Scenario::Rollback => {
                (plan.clients, plan.settings.durable) = (0, true);
                // Timelines take their numbers from the clock only after 2024.
                let years_ms = if rng.chance(800) { 100_000_000_000 } else { 0 };
                plan.settings.wall_skew_ms.iter_mut().for_each(|skew_ms| *skew_ms += years_ms);
            }
            Scenario::NoQuorum => plan.settings.voters = 5,
            Scenario::ClockJumps => plan.settings.expires_often = true,
            Scenario::Balancing => {
                plan.settings.voters = if nodes > 5 { 5 } else { 3 };
                plan.settings.balancer_throttle = Some(*rng.pick(&[20_000, 50_000, 1_000_000]));
            }
            _ => {}
        }
        plan
    }
}

/// Every second group of 16 seeds uses tiered storage.
pub(super) fn is_tiered_seed(seed: u64) -> bool {
    seed % 32 >= 16
}
