//! The assignor `simple` of share groups: every partition goes to one member or more.
//!
//! Invariants: a member gets only partitions of topics that it subscribes to, and at least one if there is any. Where all subscribe to the same,
//! all partitions have equally many members, and the members' numbers of partitions differ by one at most. Members keep what they had as far as
//! that allows.
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Partitions by topic; no topic is without any.
pub type Assignment = BTreeMap<Uuid, BTreeSet<i32>>;

/// What the assignor knows of a member.
pub(super) struct Subscriber<'a> {
    pub(super) topics: BTreeSet<Uuid>,
    pub(super) had: &'a Assignment,
}

/// A member's assignment while it is being computed.
#[derive(Clone, Default)]
struct DraftAssignment {
    partitions: Assignment,
    count: usize,
}

impl DraftAssignment {
    fn has(&self, topic: Uuid, partition: i32) -> bool {
        self.partitions.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
    }

    fn take(&mut self, topic: Uuid, partition: i32) {
        self.partitions.entry(topic).or_default().insert(partition);
        self.count += 1;
    }

    fn give_up(&mut self, topic: Uuid, partition: i32) {
        let partitions = self.partitions.entry(topic).or_default();
        partitions.remove(&partition);
        if partitions.is_empty() {
            self.partitions.remove(&topic);
        }
        self.count -= 1;
    }
}

/// Distributes `partitions` among the members. Returns the assignments in member order.
pub(super) fn assign(members: &[Subscriber<'_>], partitions: &Assignment) -> Vec<Assignment> {
    let mut drafts = vec![DraftAssignment::default(); members.len()];
    let choice = |member: &Subscriber<'_>| {
        member.topics.iter().filter_map(|topic| partitions.get(topic)).map(BTreeSet::len).sum::<usize>()
    };
    let choices: Vec<usize> = members.iter().map(choice).collect();
    let mut vacancies = Vec::new();
    for (&topic, partitions) in partitions {
        let subscribers: Vec<usize> =
            (0..members.len()).filter(|member| members[*member].topics.contains(&topic)).collect();
        let sharing = sharing(subscribers.iter().map(|member| choices[*member]));
        let mut free: BTreeMap<i32, usize> =
            partitions.iter().map(|partition| (*partition, sharing)).collect();
        for &member in &subscribers {
            for partition in members[member].had.get(&topic).into_iter().flatten() {
                if let Some(places) = free.get_mut(partition).filter(|places| **places > 0) {
                    *places -= 1;
                    drafts[member].take(topic, *partition);
                }
            }
        }
        vacancies.push((topic, subscribers, free));
    }
    for (topic, subscribers, free) in vacancies {
        for partition in
            free.into_iter().flat_map(|(partition, places)| std::iter::repeat_n(partition, places))
        {
            let lacking = subscribers.iter().copied().filter(|member| !drafts[*member].has(topic, partition));
            if let Some(member) = lacking.min_by_key(|member| drafts[*member].count) {
                drafts[member].take(topic, partition);
            }
        }
    }
    balance(&mut drafts, members);
    for (hand, member) in drafts.iter_mut().zip(members).filter(|(hand, _)| hand.count == 0) {
        let first = member.topics.iter().find_map(|topic| Some((*topic, *partitions.get(topic)?.first()?)));
        first.into_iter().for_each(|(topic, partition)| hand.take(topic, partition));
    }
    debug_assert!(
        drafts
            .iter()
            .zip(members)
            .all(|(draft, member)| draft.partitions.keys().all(|it| member.topics.contains(it))),
        "a member gets a topic that it does not subscribe to"
    );
    drafts.into_iter().map(|hand| hand.partitions).collect()
}

/// How many members must share each partition of a topic so that every subscriber gets one. `choices` is the number of partitions
/// available to each subscriber.
fn sharing(choices: impl Iterator<Item = usize>) -> usize {
    const WHOLE: u64 = 1 << 40;
    let demand: u64 = choices.map(|choice| WHOLE / choice.max(1) as u64).sum();
    demand.div_ceil(WHOLE) as usize
}

/// Moves partitions from the most loaded members to members with at least two fewer, until no move is possible.
fn balance(drafts: &mut [DraftAssignment], members: &[Subscriber<'_>]) {
    let mut by_count: BTreeSet<(usize, usize)> = drafts.iter().map(|hand| hand.count).zip(0..).collect();
    while let Some((count, donor)) = by_count.pop_last() {
        let found =
            by_count.iter().take_while(|(fewer, _)| fewer + 2 <= count).find_map(|&(fewer, taker)| {
                let wanted = drafts[donor]
                    .partitions
                    .iter()
                    .filter(|(topic, _)| members[taker].topics.contains(topic));
                let mut all =
                    wanted.flat_map(|(topic, partitions)| partitions.iter().map(|one| (*topic, *one)));
                Some((fewer, taker, all.find(|(topic, partition)| !drafts[taker].has(*topic, *partition))?))
            });
        if let Some((fewer, taker, (topic, partition))) = found {
            drafts[donor].give_up(topic, partition);
            drafts[taker].take(topic, partition);
            by_count.remove(&(fewer, taker));
            by_count.extend([(fewer + 1, taker), (count - 1, donor)]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn topics(sizes: &[i32]) -> Assignment {
        (0..).map(Uuid::from_u128).zip(sizes.iter().map(|size| (0..*size).collect())).collect()
    }

    fn pairs(assignment: &Assignment) -> BTreeSet<(Uuid, i32)> {
        assignment.iter().flat_map(|(topic, all)| all.iter().map(|one| (*topic, *one))).collect()
    }

    /// The assignments of members that all subscribe to every topic, given their previous assignments.
    fn assign_homogeneous(had: &[Assignment], partitions: &Assignment) -> Vec<Assignment> {
        let member = |had| Subscriber { topics: partitions.keys().copied().collect(), had };
        assign(&had.iter().map(member).collect::<Vec<_>>(), partitions)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn members_joining_one_by_one_stay_balanced_and_move_only_their_share(
            sizes in prop::collection::vec(1..9i32, 1..4),
        ) {
            let (partitions, mut had) = (topics(&sizes), Vec::new());
            let total = pairs(&partitions).len();
            for members in 1..=20usize {
                had.push(Assignment::new());
                let now = assign_homogeneous(&had, &partitions);
                let counts: Vec<usize> = now.iter().map(|one| pairs(one).len()).collect();
                let (least, most) = (*counts.iter().min().unwrap(), *counts.iter().max().unwrap());
                prop_assert!(least >= 1 && most - least <= 1, "{:?}", counts);
                for pair in pairs(&partitions) {
                    prop_assert_eq!(now.iter().filter(|one| pairs(one).contains(&pair)).count(), members.div_ceil(total));
                }
                let lost: usize = had.iter().zip(&now).map(|(had, now)| pairs(had).difference(&pairs(now)).count()).sum();
                prop_assert!(lost <= counts[members - 1], "{} partitions were taken away", lost);
                prop_assert_eq!(&assign_homogeneous(&now, &partitions), &now);
                had = now;
            }
        }

        #[test]
        fn every_subscribed_partition_is_assigned_and_no_member_is_idle(
            sizes in prop::collection::vec(1..6i32, 4),
            subscriptions in prop::collection::vec(prop::collection::btree_set(0..4u128, 1..4), 1..12),
        ) {
            let partitions = topics(&sizes);
            let member = |subscription: &BTreeSet<u128>| Subscriber {
                topics: subscription.iter().copied().map(Uuid::from_u128).collect(),
                had: &partitions,
            };
            let members: Vec<_> = subscriptions.iter().map(member).collect();
            let assigned = assign(&members, &partitions);
            for (member, assignment) in members.iter().zip(&assigned) {
                prop_assert!(!assignment.is_empty() && assignment.keys().all(|topic| member.topics.contains(topic)));
            }
            let mut wanted = pairs(&partitions);
            wanted.retain(|(topic, _)| members.iter().any(|member| member.topics.contains(topic)));
            prop_assert_eq!(assigned.iter().flat_map(pairs).collect::<BTreeSet<_>>(), wanted);
        }
    }
}
