//! The assignors that compute a consumer group's target. Both take time in proportion to the subscriptions and the partitions, times a
//! logarithm.
//!
//! Invariant: each partition of a subscribed topic goes to exactly one member that subscribes to it.
use super::TopicId;
use crate::groups::modern::{Target, Unit};
use kafka_wire::Str;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of passes in which `uniform` balances members with different subscriptions. Each pass leaves a valid
/// target.
const ROUNDS_MAX: usize = 32;

/// A member as assignors see it.
#[derive(Clone, Debug)]
pub(super) struct Subscriber {
    pub(super) instance_id: Option<Str>,
    /// Its topics with their numbers of partitions.
    pub(super) topics: Vec<(TopicId, usize)>,
    /// Its last target.
    pub(super) before: Arc<Target<TopicId>>,
}

/// A partition assignment strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Members get equally many partitions, as far as their subscriptions allow, and keep what they can.
    Uniform,
    /// Each topic is cut into ranges, so that a member gets the same partitions of topics that are alike.
    Range,
}

impl Assignor {
    /// The assignor with this name, or with this class in Kafka.
    pub(super) fn named(name: &str) -> Option<Assignor> {
        match name.rsplit('.').next()? {
            "uniform" | "UniformAssignor" => Some(Assignor::Uniform),
            "range" | "RangeAssignor" => Some(Assignor::Range),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// The targets of members that are given in the order of their ids.
    pub(super) fn assign(self, members: &[Subscriber]) -> Vec<Target<TopicId>> {
        let targets = match self {
            Assignor::Uniform => uniform(members),
            Assignor::Range => range(members),
        };
        debug_assert!(are_complete(&targets, members), "a subscribed partition has no owner");
        targets
    }
}

/// Whether the targets contain all partitions of the subscribed topics, and no others.
fn are_complete(targets: &[Target<TopicId>], members: &[Subscriber]) -> bool {
    let topics: BTreeSet<(TopicId, usize)> =
        members.iter().flat_map(|member| member.topics.iter().copied()).collect();
    let wanted: BTreeSet<Unit<TopicId>> =
        topics.into_iter().flat_map(|(id, count)| (0..).take(count).map(move |index| (id, index))).collect();
    let assigned: BTreeSet<Unit<TopicId>> = targets.iter().flatten().copied().collect();
    wanted == assigned
}

/// Each topic with its subscribers, in the given order.
fn subscribers_by_topic(
    members: &[Subscriber],
    order: impl Iterator<Item = usize>,
) -> BTreeMap<(TopicId, usize), Vec<usize>> {
    let mut subscribers_by_topic: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for member in order {
        for topic in &members[member].topics {
            let audience = subscribers_by_topic.entry(*topic).or_default();
            // A member may name a topic that its regular expression matches too.
            if audience.last() != Some(&member) {
                audience.push(member);
            }
        }
    }
    subscribers_by_topic
}

fn range(members: &[Subscriber]) -> Vec<Target<TopicId>> {
    // Static members come first, ordered by instance id, so that rejoining under a new member id moves no partitions.
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|member| (members[*member].instance_id.is_none(), &members[*member].instance_id));
    let mut targets = vec![Target::new(); members.len()];
    for ((topic, partitions), audience) in subscribers_by_topic(members, order.into_iter()) {
        let mut next = (0..).map(|index| (topic, index));
        for (place, member) in audience.iter().enumerate() {
            let count = partitions / audience.len() + usize::from(place < partitions % audience.len());
            targets[*member].extend(next.by_ref().take(count));
        }
    }
    targets
}

/// The partitions of all topics that have the same subscribers: any of them can go to any of those.
struct Pool {
    /// The subscribers, sorted.
    members: Vec<usize>,
    /// Each member's partitions from the pool, most recently assigned last.
    shares: Vec<Vec<Unit<TopicId>>>,
    unowned: Vec<Unit<TopicId>>,
}

fn uniform(members: &[Subscriber]) -> Vec<Target<TopicId>> {
    let mut loads = vec![0; members.len()];
    let mut pools = pools(members, &mut loads);
    pools.iter_mut().for_each(|pool| pool.assign_unowned(&mut loads));
    for _ in 0..ROUNDS_MAX {
        if pools.iter_mut().map(|pool| pool.balance_loads(&mut loads)).sum::<usize>() == 0 {
            break;
        }
    }
    let mut targets = vec![Target::new(); members.len()];
    for (member, share) in pools.into_iter().flat_map(|pool| pool.members.into_iter().zip(pool.shares)) {
        targets[member].extend(share);
    }
    targets
}

/// Builds the pools with the partitions that members keep from their last targets. Pools with the fewest subscribers come first.
fn pools(members: &[Subscriber], loads: &mut [usize]) -> Vec<Pool> {
    let mut topics: BTreeMap<Vec<usize>, Vec<(TopicId, usize)>> = BTreeMap::new();
    for (topic, audience) in subscribers_by_topic(members, 0..members.len()) {
        topics.entry(audience).or_default().push(topic);
    }
    let owned =
        members.iter().enumerate().flat_map(|(at, member)| member.before.iter().map(move |unit| (*unit, at)));
    let owners: BTreeMap<Unit<TopicId>, usize> = owned.collect();
    let mut pools = Vec::with_capacity(topics.len());
    for (members, topics) in topics {
        let mut pool = Pool { shares: vec![Vec::new(); members.len()], members, unowned: Vec::new() };
        for unit in topics.into_iter().flat_map(|(id, count)| (0..).take(count).map(move |index| (id, index)))
        {
            match owners.get(&unit).and_then(|owner| pool.members.binary_search(owner).ok()) {
                Some(place) => {
                    pool.shares[place].push(unit);
                    loads[pool.members[place]] += 1;
                }
                None => pool.unowned.push(unit),
            }
        }
        // Partitions are taken from the end, so this order spreads the loss over all of a member's topics.
        pool.shares
            .iter_mut()
            .for_each(|share| share.sort_unstable_by_key(|(topic, index)| (*index, *topic)));
        pools.push(pool);
    }
    pools.sort_by_key(|pool| pool.members.len());
    pools
}

impl Pool {
    /// Pairs of load and member position, ordered by load.
    fn by_load(&self, loads: &[usize]) -> BTreeSet<(usize, usize)> {
        self.members.iter().enumerate().map(|(place, member)| (loads[*member], place)).collect()
    }

    /// Assigns each unowned partition to the least loaded member.
    fn assign_unowned(&mut self, loads: &mut [usize]) {
        let mut recipients = self.by_load(loads);
        for unit in std::mem::take(&mut self.unowned) {
            let Some((load, place)) = recipients.pop_first() else { return };
            self.shares[place].push(unit);
            loads[self.members[place]] += 1;
            recipients.insert((load + 1, place));
        }
    }

    /// Moves partitions from the most to the least loaded members while their loads differ by two or more. Returns the number
    /// moved.
    fn balance_loads(&mut self, loads: &mut [usize]) -> usize {
        let mut recipients = self.by_load(loads);
        let mut donors = recipients.clone();
        let mut moved = 0;
        while let (Some((most, donor)), Some(&(least, taker))) = (donors.pop_last(), recipients.first())
            && most > least + 1
        {
            let Some(unit) = self.shares[donor].pop() else { continue };
            self.shares[taker].push(unit);
            for (place, before, now) in [(donor, most, most - 1), (taker, least, least + 1)] {
                loads[self.members[place]] = now;
                for sorted in [&mut donors, &mut recipients] {
                    sorted.remove(&(before, place));
                    sorted.insert((now, place));
                }
            }
            moved += 1;
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn topic(number: usize) -> TopicId {
        TopicId::from_u128(number as u128 + 1)
    }

    /// Builds members that subscribe to the topics in their bit masks. `owners` gives the previous owner of each partition.
    fn group(sizes: &[usize], masks: &[u8], owners: &[usize]) -> Vec<Subscriber> {
        // Two more partitions than exist, as after a topic was recreated.
        let units = sizes
            .iter()
            .enumerate()
            .flat_map(|(at, size)| (0..).take(size + 2).map(move |index| (topic(at), index)));
        let owned: Vec<_> = units.zip(owners).collect();
        let member = |(member, mask): (usize, &u8)| Subscriber {
            instance_id: None,
            topics: (0..sizes.len())
                .filter(|at| mask & (1 << at) != 0)
                .map(|at| (topic(at), sizes[at]))
                .collect(),
            before: Arc::new(
                owned.iter().filter(|(_, owner)| **owner == member).map(|(unit, _)| *unit).collect(),
            ),
        };
        masks.iter().enumerate().map(member).collect()
    }

    fn may_have(member: &Subscriber, (id, index): Unit<TopicId>) -> bool {
        member.topics.iter().any(|(topic, size)| *topic == id && (index as usize) < *size)
    }

    fn assert_valid(members: &[Subscriber], targets: &[Target<TopicId>]) {
        let topics: BTreeSet<_> = members.iter().flat_map(|member| member.topics.clone()).collect();
        let all: BTreeSet<_> = targets.iter().flatten().collect();
        assert_eq!(all.len(), topics.iter().map(|(_, size)| size).sum::<usize>(), "every partition");
        assert_eq!(all.len(), targets.iter().map(BTreeSet::len).sum::<usize>(), "none twice");
        assert!(
            members
                .iter()
                .zip(targets)
                .all(|(member, target)| target.iter().all(|unit| may_have(member, *unit)))
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn uniform_leaves_no_move_that_helps_and_then_moves_nothing(
            sizes in vec(1..12usize, 1..6), masks in vec(any::<u8>(), 1..8), owners in vec(0..9usize, 0..70),
        ) {
            let mut members = group(&sizes, &masks, &owners);
            let targets = uniform(&members);
            assert_valid(&members, &targets);
            for (has, (other, others)) in targets.iter().flat_map(|has| members.iter().zip(&targets).map(move |other| (has, other))) {
                prop_assert!(has.len() <= others.len() + 1 || !has.iter().any(|unit| may_have(other, *unit)));
            }
            members.iter_mut().zip(&targets).for_each(|(member, target)| member.before = Arc::new(target.clone()));
            prop_assert_eq!(uniform(&members), targets);
        }

        #[test]
        fn uniform_moves_no_more_than_balance_needs_among_equal_subscriptions(
            sizes in vec(1..12usize, 1..6), count in 1..8usize, owners in vec(0..9usize, 0..70),
        ) {
            let members = group(&sizes, &vec![u8::MAX; count], &owners);
            let targets = uniform(&members);
            let (each, more) = (sizes.iter().sum::<usize>() / count, sizes.iter().sum::<usize>() % count);
            prop_assert!(targets.iter().all(|target| (each..=each + 1).contains(&target.len())));
            let had: Vec<usize> = members.iter().map(|it| it.before.iter().filter(|unit| may_have(it, **unit)).count()).collect();
            let most = had.iter().map(|had| each.min(*had)).sum::<usize>() + had.iter().filter(|had| **had > each).count().min(more);
            let kept = members.iter().zip(&targets).map(|(member, target)| member.before.intersection(target).count());
            prop_assert_eq!(kept.sum::<usize>(), most);
        }

        #[test]
        fn range_gives_every_partition_once(sizes in vec(1..12usize, 1..6), masks in vec(any::<u8>(), 1..8)) {
            let members = group(&sizes, &masks, &[]);
            assert_valid(&members, &range(&members));
        }
    }

    #[test]
    fn range_cuts_topics_alike_and_puts_static_members_first() {
        let mut members = group(&[5, 5], &[3, 3, 3], &[]);
        members[1].instance_id = Some("b".into());
        members[2].instance_id = Some("a".into());
        let both = |indexes: &[i32]| {
            [0, 1].iter().flat_map(|at| indexes.iter().map(|index| (topic(*at), *index))).collect()
        };
        let expected: [Target<TopicId>; 3] = [both(&[4]), both(&[2, 3]), both(&[0, 1])];
        assert_eq!(range(&members), expected);
    }

    /// With a cost of members times partitions this would take minutes.
    #[test]
    fn thousands_of_members_take_over_from_one() {
        let member =
            Subscriber { instance_id: None, topics: vec![(topic(0), 30_000)], before: Arc::default() };
        let mut members = vec![member; 10_000];
        members[0].before = Arc::new((0..30_000).map(|index| (topic(0), index)).collect());
        for assignor in [Assignor::Uniform, Assignor::Range] {
            assert!(assignor.assign(&members).iter().all(|target| target.len() == 3));
        }
    }
}
