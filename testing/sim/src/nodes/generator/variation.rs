//! Derives a list from existing ones: other topics, other features, and steps of other lists.
//!
//! A list that once failed reaches a rare state in few steps, so its variations find related faults sooner than drawn steps do.
//! Invariant: a variation has only steps that the generator can draw, so the judge's rules apply to it.
use super::steps::{Action, Group, Setup, Step, StepList, TopicName};
use crate::nodes::random::SeededRandom;

const STEPS_MAX: usize = 40;
/// The largest cluster that the generator draws.
const NODES_MAX: usize = 4;
/// The chance, per mille, that a topic of the list gets another name and so another configuration.
const RENAME_CHANCE: u64 = 350;
/// The chance, per mille, that a feature is turned on or off.
const TOGGLE_CHANCE: u64 = 120;

/// A new name for each of [`TopicName::ALL`].
type Names = [TopicName; TopicName::ALL.len()];

/// The lists from which variations are derived.
pub struct Variations(Vec<StepList>);

impl Variations {
    /// Returns `None` if no list can be varied.
    pub fn new(mut lists: Vec<StepList>) -> Option<Variations> {
        lists.retain(|it| {
            it.setup.nodes <= NODES_MAX && !it.steps.is_empty() && it.steps.iter().all(can_be_drawn)
        });
        // Such a step must take effect, which it cannot in every state.
        lists.iter_mut().flat_map(|it| &mut it.steps).for_each(|step| step.is_repeated = false);
        (!lists.is_empty()).then_some(Variations(lists))
    }

    /// The variation of a seed. It changes when the lists do.
    pub(super) fn of(&self, seed: u64) -> StepList {
        let mut rng = SeededRandom::new(seed).fork();
        let base = rng.pick(&self.0);
        let mut list = StepList {
            setup: Setup { seed, ..base.setup.clone() },
            marks: Vec::new(),
            steps: base.steps.clone(),
        };
        let donors: Vec<&StepList> = self.0.iter().filter(|it| fits(&it.setup, &base.setup)).collect();
        if rng.chance(RENAME_CHANCE) {
            swap_topic(&mut list, &mut rng);
        }
        toggle_features(&mut list.setup, &mut rng);
        let own = topics_of(&list.steps);
        for _ in 0..rng.between(1, 4) {
            let names = TopicName::ALL.map(|it| if own.contains(&it) { it } else { *rng.pick(&own) });
            let donor = *rng.pick(&donors);
            let suffix = donor.steps[rng.index(donor.steps.len())..].iter().map(|it| renamed(*it, &names));
            let steps = &mut list.steps;
            match rng.below(20) {
                0..6 => steps.extend(suffix),
                6..17 => {
                    let at = rng.index(steps.len() + 1);
                    steps.splice(at..at, suffix.take(*rng.pick(&[1, 1, 2, 3])));
                }
                _ if steps.len() > 2 => {
                    steps.remove(rng.index(steps.len()));
                }
                _ => {}
            }
        }
        list.steps.truncate(STEPS_MAX);
        list
    }
}

fn can_be_drawn(step: &Step) -> bool {
    match step.action {
        Action::Consume { group, .. } => !Group::LOCAL.contains(&group),
        Action::Restore { skip_check, .. } => skip_check.is_none(),
        _ => true,
    }
}

/// Whether the steps of one setup are meaningful in another.
fn fits(from: &Setup, to: &Setup) -> bool {
    from.two_clusters == to.two_clusters
        && (from.nodes == 1) == (to.nodes == 1)
        && from.nodes <= to.nodes
        && (to.bucket || !from.bucket)
}

/// Exchanges the name of one of the list's topics with any other name.
fn swap_topic(list: &mut StepList, rng: &mut SeededRandom) {
    let (one, other) = (*rng.pick(&topics_of(&list.steps)), *rng.pick(&TopicName::ALL));
    if [one, other].contains(&TopicName::Tiered) {
        list.setup.bucket = true;
    }
    let mut names = TopicName::ALL;
    names.swap(one as usize, other as usize);
    list.steps.iter_mut().for_each(|step| *step = renamed(*step, &names));
}

fn toggle_features(setup: &mut Setup, rng: &mut SeededRandom) {
    for feature in [&mut setup.fsync, &mut setup.small_segments, &mut setup.two_log_dirs] {
        *feature ^= rng.chance(TOGGLE_CHANCE);
    }
    for feature in [&mut setup.poll_offsets, &mut setup.no_tree, &mut setup.foreign] {
        *feature ^= setup.two_clusters && rng.chance(TOGGLE_CHANCE);
    }
}

/// The topic that a `key=value` word of a step names.
fn topic_in(word: &str) -> Option<TopicName> {
    let (_, value) = word.split_once('=')?;
    TopicName::ALL.into_iter().find(|it| it.as_str() == value)
}

/// The topics that the steps name, or else `orders`.
fn topics_of(steps: &[Step]) -> Vec<TopicName> {
    let lines: Vec<String> = steps.iter().map(Step::to_string).collect();
    let mut topics: Vec<TopicName> = lines.iter().flat_map(|it| it.split(' ')).filter_map(topic_in).collect();
    topics.sort_unstable();
    topics.dedup();
    if topics.is_empty() { vec![TopicName::Orders] } else { topics }
}

fn renamed(step: Step, names: &Names) -> Step {
    let rename = |word: &str| match word.split_once('=').zip(topic_in(word)) {
        Some(((key, _), topic)) => format!("{key}={}", names[topic as usize]),
        None => word.to_owned(),
    };
    let words: Vec<String> = step.to_string().split(' ').map(rename).collect();
    words.join(" ").parse().expect("only the names of topics have changed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variations(texts: &[&str]) -> Option<Variations> {
        Variations::new(texts.iter().map(|it| it.parse().unwrap()).collect())
    }

    #[test]
    fn a_variation_takes_steps_only_from_lists_that_fit_and_applies_them_to_its_own_topics() {
        let variations = variations(&[
            "setup nodes=1 two-clusters\nreaches link.stray_write\ncreate-topic topic=orders partitions=1\nlink-failover until-done",
            "setup nodes=1 two-clusters\nproduce topic=stamped records=1",
            "setup nodes=3\nisolate node=2",
        ])
        .unwrap();
        let texts: Vec<String> = (0..200).map(|seed| variations.of(seed).to_string()).collect();
        for (seed, text) in (0..).zip(&texts) {
            let list = variations.of(seed);
            assert_eq!((&list.to_string(), list.seed()), (text, seed));
            assert_eq!(text.contains("isolate"), !list.setup.two_clusters, "{text}");
            assert_eq!(topics_of(&list.steps).len(), 1, "{text}");
            assert!(list.setup.bucket || !text.contains("tiered"), "{text}");
            assert!(!text.contains("until-done") && list.marks.is_empty(), "{text}");
        }
        assert!(texts.iter().any(|it| it.contains("create-topic topic=compacted") && it.contains("produce")));
    }

    #[test]
    fn a_list_with_a_step_that_the_generator_never_draws_is_not_varied() {
        assert!(variations(&["setup nodes=1\nconsume topic=orders group=local-east records=1"]).is_none());
    }
}
