//! Assigns the replicas of new partitions by the same ranking as moves: racks (KIP-36), disk use, then counts.
//!
//! If too few brokers are running, brokers that are down get the remaining replicas and copy them later, so that
//! topics can be created during a rolling restart. Internal topics wait for running brokers instead.
use super::{DiskUsage, NodeState, PlacementView, Rank, rack_numbers};
use crate::admin::AdminError;
use crate::view::{ClusterView, SCHEMAS_TOPIC, is_internal_topic};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

/// With racks, a few seeds give uneven counts that no change of a single follower improves. This many are tried.
const ATTEMPTS_MAX: u64 = 4;

/// The partitions to assign.
pub(crate) struct NewPartitions<'a> {
    pub(crate) topic: &'a str,
    pub(crate) indexes: Range<i32>,
    pub(crate) replication_factor: i16,
    /// For a tiered topic, the brokers that cannot use the bucket.
    pub(crate) without_bucket: Vec<i32>,
    /// Breaks ties, so that the partitions of a failed broker fail over to many others.
    pub(crate) seed: u64,
}

/// A broker of a later tier is used only if the earlier tiers have too few.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Running,
    WithoutBucket,
    Down,
    /// It may have left permanently.
    DownAndEmpty,
    /// Only for internal topics and `_schemas`, without which groups, transactions and the schema registry do not work.
    Draining,
}

#[derive(Clone)]
struct Candidate {
    id: i32,
    tier: Tier,
    rack: usize,
    rank: Rank,
    topic_leaders: u32,
    total_leaders: u32,
}

impl Candidate {
    fn count_replica(&mut self, sign: i32) {
        self.rank.topic_replicas = self.rank.topic_replicas.saturating_add_signed(sign);
        self.rank.total_replicas = self.rank.total_replicas.saturating_add_signed(sign);
    }
}

/// Assigns new partitions. `pending` counts the partitions of concurrent requests that the view lacks.
pub(crate) fn assign(
    view: &ClusterView,
    disks: &BTreeMap<i32, DiskUsage>,
    pending: &PlacementView,
    new: &NewPartitions<'_>,
) -> Result<BTreeMap<i32, Vec<i32>>, AdminError> {
    let candidates = candidates(view, disks, pending, new);
    let factor = check_factor(view, &candidates, new.replication_factor)?;
    let mut partitions = Vec::new();
    for attempt in 0..ATTEMPTS_MAX {
        let mut brokers = candidates.clone();
        partitions = choose(&mut brokers, new.indexes.len(), factor, new.seed.wrapping_add(attempt));
        let usable = brokers.iter().filter(|it| it.tier == Tier::Running && !it.rank.is_disk_full);
        let counts = usable.map(|it| it.rank.topic_replicas);
        if counts.clone().max() <= counts.min().map(|lowest| lowest + 1) {
            break;
        }
    }
    let ids = |replicas: Vec<usize>| replicas.into_iter().map(|broker| candidates[broker].id).collect();
    Ok(new.indexes.clone().zip(partitions.into_iter().map(ids)).collect())
}

/// Chooses all leaders, then all followers, as indexes into `brokers`.
fn choose(brokers: &mut [Candidate], partition_count: usize, factor: usize, seed: u64) -> Vec<Vec<usize>> {
    let count = brokers.len();
    let rotation = |salt: (usize, usize)| {
        let start = BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, salt)) as usize % count;
        (start..count).chain(0..start)
    };
    let mut partitions: Vec<Vec<usize>> = Vec::new();
    for _ in 0..partition_count {
        let leader = rotation((0, 0)).min_by_key(|broker| {
            let Candidate { tier, rank, topic_leaders, total_leaders, .. } = brokers[*broker];
            // Without followers, only the choice of leaders can equalize the replica counts.
            let total = if factor == 1 { rank.total_replicas } else { total_leaders };
            (tier, rank.is_disk_full && factor < count, topic_leaders, total, rank)
        });
        let leader = leader.expect("check_factor found a broker");
        brokers[leader].topic_leaders += 1;
        brokers[leader].total_leaders += 1;
        brokers[leader].count_replica(1);
        partitions.push(vec![leader]);
    }
    for position in 1..factor {
        for (index, replicas) in partitions.iter_mut().enumerate() {
            let unused = rotation((position, index)).filter(|broker| !replicas.contains(broker));
            // Using the totals here would give each leader the same followers in all its partitions.
            let follower = unused.min_by_key(|broker| {
                let (tier, rank) = rank(brokers, replicas, *broker);
                (tier, Rank { total_replicas: 0, ..rank })
            });
            let follower = follower.expect("check_factor found enough brokers");
            brokers[follower].count_replica(1);
            replicas.push(follower);
        }
    }
    while factor < count && improve_followers(brokers, &mut partitions) {}
    partitions
}

fn rank(brokers: &[Candidate], others: &[usize], broker: usize) -> (Tier, Rank) {
    let Candidate { tier, rack, rank, .. } = brokers[broker];
    (tier, Rank { shares_rack: others.iter().any(|other| brokers[*other].rack == rack), ..rank })
}

/// Replaces each follower for which a broker of a strictly better rank exists. Returns whether any changed.
fn improve_followers(brokers: &mut [Candidate], partitions: &mut [Vec<usize>]) -> bool {
    let mut is_changed = false;
    for replicas in partitions {
        for position in 1..replicas.len() {
            let current = replicas.remove(position);
            brokers[current].count_replica(-1);
            let unused = (0..brokers.len()).filter(|broker| !replicas.contains(broker));
            let best =
                unused.min_by_key(|it| (rank(brokers, replicas, *it), *it != current)).unwrap_or(current);
            brokers[best].count_replica(1);
            replicas.insert(position, best);
            is_changed |= best != current;
        }
    }
    is_changed
}

fn candidates(
    view: &ClusterView,
    disks: &BTreeMap<i32, DiskUsage>,
    pending: &PlacementView,
    NewPartitions { topic, without_bucket, .. }: &NewPartitions<'_>,
) -> Vec<Candidate> {
    let mut existing = PlacementView::default();
    if let Some(topic) = view.topic(topic) {
        existing.count_topic(topic, 1);
    }
    let (ids, is_internal) = (view.broker_ids(), is_internal_topic(topic));
    let candidate = |(&id, rack)| {
        let (load, pending, existing) = (view.placement.load(id), pending.load(id), existing.load(id));
        let tier = match (view.brokers.contains_key(&id), view.node_state(id) == NodeState::Draining) {
            (true, false) if without_bucket.contains(&id) => Tier::WithoutBucket,
            (true, false) => Tier::Running,
            (true, true) if is_internal || *topic == SCHEMAS_TOPIC => Tier::Draining,
            (false, false) if !is_internal && view.knows_broker(id) => match load.replicas {
                0 => Tier::DownAndEmpty,
                _ => Tier::Down,
            },
            _ => return None,
        };
        let rank = Rank {
            shares_rack: false,
            is_disk_full: disks.get(&id).is_some_and(|disk| disk.exceeds(view.disk_limits().threshold)),
            topic_replicas: existing.replicas,
            total_replicas: load.replicas + pending.replicas,
        };
        let total_leaders = load.preferred_leaders + pending.preferred_leaders;
        Some(Candidate { id, tier, rack, rank, topic_leaders: existing.preferred_leaders, total_leaders })
    };
    ids.iter().zip(rack_numbers(view, &ids)).filter_map(candidate).collect()
}

fn check_factor(view: &ClusterView, brokers: &[Candidate], factor: i16) -> Result<usize, AdminError> {
    let Ok(wanted @ 1..) = usize::try_from(factor) else {
        return Err(AdminError::InvalidReplicationFactor(
            "Replication factor must be larger than 0.".to_owned(),
        ));
    };
    let running = brokers.iter().filter(|broker| view.brokers.contains_key(&broker.id)).count();
    if running > 0 && wanted <= brokers.len() {
        return Ok(wanted);
    }
    let condition = if running < view.brokers.len() { " and not draining" } else { "" };
    Err(AdminError::InvalidReplicationFactor(format!(
        "Unable to replicate the partition {factor} time(s): only {running} broker(s) are registered{condition}."
    )))
}
