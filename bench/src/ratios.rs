//! Medians and ratios of Zoolog's figures to the peer's, and whether they reach their goals.
use crate::figures::{Better, Figure};
use crate::store::{Store, Turns};
use crate::tables::distinct;
use crate::workload::{Goal, Workload};

/// One figure of one workload over all runs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Comparison {
    pub(crate) figure: String,
    pub(crate) better: Better,
    /// The medians of the two sides.
    pub(crate) ours: f64,
    pub(crate) theirs: Option<f64>,
    /// The ratios of paired turns; none without a peer, or if one of the peer's values is zero.
    pub(crate) ratio: Option<Spread>,
}

impl Comparison {
    fn new(figure: String, better: Better, ours: Vec<f64>, theirs: Vec<f64>) -> Option<Comparison> {
        let ratio = Spread::of(ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs).collect());
        let median = |values| Spread::of(values).map(|spread| spread.median);
        Some(Comparison { figure, better, ours: median(ours)?, theirs: median(theirs), ratio })
    }

    /// The quotient of the two medians. The median of the paired ratios can favour the other side.
    pub(crate) fn quotient(&self) -> Option<f64> {
        Some(self.ours / self.theirs?).filter(|quotient| quotient.is_finite())
    }
}

/// The median and range of some values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// None if there is no value, or one is not finite.
    pub(crate) fn of(mut values: Vec<f64>) -> Option<Spread> {
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        let median = (values[last / 2] + values[values.len() / 2]) / 2.0;
        values.iter().all(|value| value.is_finite()).then_some(Spread {
            median,
            min: values[0],
            max: values[last],
        })
    }
}

/// Compares every figure with the peer's, and with the baseline if a goal names one.
pub(crate) fn compare(turns: &Turns, goals: &[Goal]) -> Vec<Comparison> {
    let mut comparisons = Vec::new();
    for Figure { name, better, .. } in turns.ours.first().into_iter().flatten() {
        let against = |label, other| Comparison::new(label, *better, values(&turns.ours, name), other);
        comparisons.extend(against((*name).to_owned(), values(&turns.theirs, name)));
        let goals = goals.iter().filter(|goal| goal.figure == *name);
        let baselines =
            goals.filter_map(|goal| against(goal.label(), values(&turns.ours, goal.baseline?.figure)));
        comparisons.extend(baselines.filter(|comparison| comparison.theirs.is_some()));
    }
    comparisons
}

/// A figure's value in every run that has it.
fn values(turns: &[Vec<Figure>], name: &str) -> Vec<f64> {
    turns.iter().flatten().filter(|figure| figure.name == name).map(|figure| figure.value).collect()
}

/// A goal with its measured ratio.
pub(crate) struct GoalResult<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) goal: &'a Goal,
    pub(crate) better: Better,
    pub(crate) ratio: Spread,
}

impl GoalResult<'_> {
    pub(crate) fn reached(&self) -> bool {
        self.share() >= 1.0
    }

    /// The fraction of the goal that is reached; 1 means that it is met.
    pub(crate) fn share(&self) -> f64 {
        self.better.advantage(self.ratio.median) / self.wanted()
    }

    /// The name of the peer or baseline.
    pub(crate) fn against(&self) -> &'static str {
        self.goal.baseline.map_or(self.workload.peer.name(), |baseline| baseline.name)
    }

    /// How many times better Zoolog should be.
    pub(crate) fn wanted(&self) -> f64 {
        self.better.advantage(self.goal.ratio)
    }
}

/// Every goal that has a result. A changed goal also applies to earlier results.
pub(crate) fn goal_results<'a>(store: &Store, workloads: &'a [Workload]) -> Vec<GoalResult<'a>> {
    let goals = workloads.iter().flat_map(|workload| workload.goals.iter().map(move |goal| (workload, goal)));
    let results = goals.filter_map(|(workload, goal)| {
        let found = store.get(&workload.name)?.comparison(&goal.label())?;
        Some(GoalResult { workload, goal, better: found.better, ratio: found.ratio? })
    });
    results.collect()
}

/// Of each set of alternative goals, the first that is reached, or else the closest.
pub(crate) fn deciding<'a, 'b>(results: &'a [GoalResult<'b>]) -> Vec<&'a GoalResult<'b>> {
    let key = |result: &GoalResult<'b>| (&result.workload.name, result.goal.row, result.goal.figure);
    let best = |wanted| {
        let alternatives = results.iter().filter(|result| key(result) == wanted);
        alternatives
            .reduce(|best, next| if best.reached() || best.share() >= next.share() { best } else { next })
    };
    distinct(results.iter().map(key)).into_iter().filter_map(best).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::Kind;
    use crate::store::{Record, Setup};
    use crate::workload::Baseline;

    fn turns() -> Turns {
        let turns = |values: [f64; 3]| values.map(|value| vec![Figure::lower("latency", value)]).to_vec();
        Turns { ours: turns([1.0, 6.0, 8.0]), theirs: turns([2.0, 3.0, 16.0]) }
    }

    #[test]
    fn medians_of_odd_even_and_no_values() {
        assert_eq!(Spread::of(vec![3.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 3.0 }));
        assert_eq!(Spread::of(vec![4.0, 1.0, 2.0, 3.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
        assert_eq!(Spread::of(Vec::new()), None);
    }

    #[test]
    fn ratios_are_of_paired_turns_and_the_quotient_is_of_the_medians() {
        let found = &compare(&turns(), &[])[0];
        assert_eq!(found.ratio, Some(Spread { median: 0.5, min: 0.5, max: 2.0 }));
        assert_eq!((found.ours, found.theirs, found.quotient()), (6.0, Some(3.0), Some(2.0)));
    }

    #[test]
    fn a_baseline_comes_from_our_own_turns_and_counts_only_where_it_was_measured() {
        let workload = Workload::new("zk/a", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new()));
        let workloads =
            [workload.goal_by(Baseline { name: "the minimum", figure: "min" }, "row", "latency", 2.0)];
        let (mut store, mut turns) = (Store::default(), turns());
        store.put(Record::new(&workloads[0], Setup::default(), &turns));
        assert!(goal_results(&store, &workloads).is_empty());
        turns.ours.iter_mut().for_each(|turn| turn.push(Figure::lower("min", 4.0)));
        store.put(Record::new(&workloads[0], Setup::default(), &turns));
        let found = &goal_results(&store, &workloads)[0];
        assert_eq!((found.against(), found.ratio.median, found.reached()), ("the minimum", 1.5, true));
    }

    #[test]
    fn one_of_two_alternative_goals_is_enough() {
        let workloads = [Workload::new("zk/a", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new()))
            .goal("row", "latency", 0.1)
            .goal_by(Baseline { name: "the minimum", figure: "latency" }, "row", "latency", 2.0)
            .goal("another row", "latency", 0.1)];
        let mut store = Store::default();
        store.put(Record::new(&workloads[0], Setup::default(), &turns()));
        let results = goal_results(&store, &workloads);
        let found: Vec<_> = deciding(&results).iter().map(|it| (it.against(), it.reached())).collect();
        assert_eq!(found, [("the minimum", true), ("ZooKeeper", false)]);
    }

    #[test]
    fn a_zero_of_the_peer_gives_no_ratio() {
        let mut turns = turns();
        turns.theirs[1][0].value = 0.0;
        assert_eq!(compare(&turns, &[])[0].ratio, None);
    }
}
