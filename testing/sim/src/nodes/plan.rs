//! The parameters derived from a seed: the number of nodes and clients, their settings, and the kinds and frequency of faults.
use super::network::NetworkConditions;
use super::random::SeededRandom;
use super::scenario::Scenario;
use controller::ClusterLevel;

/// The minimum and maximum duration of the fault phase.
const FAULT_PHASE_MS: (u64, u64) = (2_500, 6_000);

/// The plan of one run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) scenario: Scenario,
    /// The level that each node supports at its first start.
    pub(super) levels: Vec<ClusterLevel>,
    /// Whether a consumer group, a streams group and a share group run.
    pub(super) has_groups: bool,
    /// The longest additional pause of a client between two requests.
    pub(super) think_ms: u64,
    pub(super) nodes: usize,
    pub(super) clients: usize,
    /// The number of Kafka producers and consumers; `None` means that the nodes have no broker.
    pub(super) agents: Option<(usize, usize)>,
    pub(super) fault_phase_ms: u64,
    /// The mean time between two faults.
    pub(super) fault_every_ms: u64,
    pub(super) faults: Vec<Fault>,
    pub(super) fair: NetworkConditions,
    pub(super) faulty: NetworkConditions,
    pub(super) settings: Settings,
}

/// Settings of the nodes.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// How many nodes, from the first on, are configured as voters.
    pub(super) voters: usize,
    /// Whether a second cluster of the same size runs on the node numbers after the first one's.
    pub(super) has_two_clusters: bool,
    /// Whether no replication factor and no minimum ISR size is configured.
    pub(super) has_default_replication: bool,
    /// The simulated network is slow enough for pipelining, so some seeds disable it to cover plain fetches.
    pub(super) pipelines_fetches: bool,
    pub(super) tick_ms: u64,
    pub(super) snapshot_every: u64,
    pub(super) segment_bytes: u32,
    pub(super) election_ms: u64,
    /// The drift of each node's clock, per mille.
    pub(super) drift_per_mille: Vec<i64>,
    /// The skew of each node's wall clock.
    pub(super) wall_skew_ms: Vec<i64>,
    /// Whether the flush settings are the defaults, so that any number of nodes may lose their power.
    pub(super) durable: bool,
    /// Whether the broker has a runtime of its own, as in production.
    pub(super) separates_broker: bool,
    /// Whether retention and the expiry of offsets and IDs run several times a second.
    pub(super) expires_often: bool,
    /// The balancer's throttle in bytes per second, if continuous balancing is on.
    pub(super) balancer_throttle: Option<u64>,
    /// Set if the workload's topic is tiered.
    pub(super) tiering: Option<TieringSettings>,
    /// Broker settings that replace the simulator's usual ones.
    pub(super) overrides: Vec<(&'static str, &'static str)>,
    /// The value of `--zxid-lead-minutes` for the nodes that run `zoolog recover`.
    pub(super) zxid_lead_minutes: u16,
}

/// Settings of tiered storage that make records move to the bucket within a second.
#[derive(Clone, Debug)]
pub(super) struct TieringSettings {
    pub(super) segment_bytes: u64,
    pub(super) local_retention_bytes: u64,
    pub(super) has_small_cache: bool,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub(super) follower_starts_at_tiered_end: bool,
}

impl TieringSettings {
    pub(super) fn of(rng: &mut SeededRandom, scenario: Scenario) -> TieringSettings {
        // The balancer does not move an empty replica off a full disk.
        let least = u64::from(scenario == Scenario::Balancing);
        TieringSettings {
            segment_bytes: rng.between(1_024, 3_000),
            local_retention_bytes: *rng.pick(&[least, 1, 1_000, 3_000]),
            has_small_cache: rng.chance(500),
            // Such a follower needs the bucket.
            follower_starts_at_tiered_end: rng.chance(500) && scenario != Scenario::ReplacedDisks,
        }
    }
}

/// The kinds of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// kill -9; the page cache survives.
    Kill,
    /// Power loss: unflushed data is lost or torn.
    Power,
    /// The process crashes during a disk operation, with or without a power loss.
    DieWriting,
    /// SIGTERM.
    Stop,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// One direction of a link between two nodes drops all traffic.
    CutOneWay,
    /// A node is cut off from the others.
    Isolate,
    /// A write to the disk fails.
    WriteFails,
    /// A flush fails.
    SyncFails,
    /// No file can grow for a while, whatever the node frees.
    DiskFull,
    /// Bits of a disk change that were flushed: in the znode log or in a snapshot.
    BitRot,
    /// A node's disk is replaced with an empty one.
    EmptyDisk,
    /// An operator changes the voters, one node at a time.
    Voters,
    /// The wall clock jumps.
    WallJumps,
    /// A client reconnects to another node.
    ClientMoves,
    /// A client becomes permanently unresponsive.
    ClientDies,
    /// Bits flip in any other file.
    BitFlip,
    /// A node gets an older copy of its disk.
    StaleDisk,
    /// A node of an older version is restarted with the latest one.
    Upgrade,
    /// All nodes stop, a minority loses data, and they return in any order.
    FullStop,
    /// A partition leader is cut off from its peers until its session has expired.
    CutOff,
    /// The same with SIGSTOP.
    Freeze,
    /// Another program fills disks, and frees them later.
    DiskFills,
    /// Partition files are slow or hang. Not in mixed runs.
    DiskStalls,
    /// All nodes lose their unflushed pages. Not in mixed runs.
    PowerOutage,
    /// Some brokers cannot reach the quorum, but still reach each other. Not in mixed runs.
    QuorumCut,
}

const ALL: [Fault; 23] = [
    Fault::Kill,
    Fault::Power,
    Fault::DieWriting,
    Fault::Stop,
    Fault::Pause,
    Fault::CutOneWay,
    Fault::Isolate,
    Fault::WriteFails,
    Fault::SyncFails,
    Fault::DiskFull,
    Fault::BitRot,
    Fault::EmptyDisk,
    Fault::Voters,
    Fault::WallJumps,
    Fault::ClientMoves,
    Fault::ClientDies,
    Fault::BitFlip,
    Fault::StaleDisk,
    Fault::Upgrade,
    Fault::FullStop,
    Fault::CutOff,
    Fault::Freeze,
    Fault::DiskFills,
];

impl Plan {
    /// A realistically configured cluster without random faults.
    pub(super) fn fault_free(nodes: usize) -> Plan {
        let fair = NetworkConditions::fair((1, 2));
        let settings = Settings {
            voters: if nodes < 5 { 3 } else { 5 },
            has_two_clusters: false,
            has_default_replication: false,
            pipelines_fetches: true,
            tick_ms: 200,
            snapshot_every: 100_000,
            segment_bytes: 1 << 20,
            election_ms: 300,
            drift_per_mille: vec![0; nodes],
            wall_skew_ms: vec![0; nodes],
            durable: false,
            separates_broker: false,
            expires_often: false,
            balancer_throttle: None,
            tiering: None,
            overrides: Vec::new(),
            zxid_lead_minutes: 0,
        };
        let (clients, agents, faults) = (2, Some((1, 1)), Vec::new());
        Plan {
            scenario: Scenario::Mixed,
            levels: vec![ClusterLevel::CURRENT; nodes],
            has_groups: true,
            think_ms: 0,
            nodes,
            clients,
            agents,
            fault_phase_ms: 0,
            fault_every_ms: 1,
            faults,
            faulty: fair.clone(),
            fair,
            settings,
        }
    }

    /// Derives the plan from a seed. `nodes` overrides the number of nodes, and `brokers` whether they have a broker.
    pub(super) fn of(rng: &mut SeededRandom, nodes: Option<usize>, brokers: Option<bool>) -> Plan {
        let nodes = nodes.unwrap_or_else(|| *rng.pick(&[1, 3, 3, 3, 3, 3, 3, 4, 4, 5]));
        let share = rng.between(200, 1_000);
        let faults: Vec<Fault> = ALL.into_iter().filter(|_| rng.chance(share)).collect();
        let delay_ms = (1, rng.between(1, 8));
        let fair = NetworkConditions::fair(delay_ms);
        let mut faulty = fair.clone();
        if rng.chance(500) {
            faulty.late_per_mille = rng.between(1, 50);
            faulty.late_ms = rng.between(10, 600);
        }
        if rng.chance(500) {
            faulty.reset_per_mille = rng.between(1, 20);
        }
        if rng.chance(500) {
            faulty.again_per_mille = rng.between(1, 200);
        }
        let durable = nodes == 1 || rng.chance(500);
        let is_old = faults.contains(&Fault::Upgrade) && rng.chance(250);
        let drifts = rng.chance(400);
        let skews = rng.chance(500);
        let signed = |rng: &mut SeededRandom, most: u64| rng.between(0, 2 * most) as i64 - most as i64;
        let settings = Settings {
            // With an even number the last one is an observer: another voter would add nothing.
            voters: nodes - (nodes + 1) % 2,
            has_two_clusters: false,
            has_default_replication: false,
            pipelines_fetches: delay_ms.1 > 3,
            tick_ms: rng.between(50, 200),
            snapshot_every: rng.between(20, 400),
            segment_bytes: rng.between(8, 128) as u32 * 1024,
            election_ms: rng.between(100, 300),
            drift_per_mille: (0..nodes).map(|_| if drifts { signed(rng, 30) } else { 0 }).collect(),
            durable,
            separates_broker: false,
            expires_often: false,
            balancer_throttle: None,
            tiering: None,
            overrides: Vec::new(),
            zxid_lead_minutes: 0,
            wall_skew_ms: (0..nodes).map(|_| if skews { signed(rng, 100_000) } else { 0 }).collect(),
        };
        Plan {
            scenario: Scenario::Mixed,
            levels: vec![if is_old { ClusterLevel::PREVIOUS } else { ClusterLevel::CURRENT }; nodes],
            has_groups: true,
            think_ms: 0,
            nodes,
            clients: rng.between(2, 5) as usize,
            agents: brokers
                .unwrap_or_else(|| rng.chance(500))
                .then(|| (rng.between(1, 2) as usize, rng.between(1, 2) as usize)),
            fault_phase_ms: rng.between(FAULT_PHASE_MS.0, FAULT_PHASE_MS.1),
            fault_every_ms: rng.between(100, 1_000),
            faults,
            fair,
            faulty,
            settings,
        }
    }
}
