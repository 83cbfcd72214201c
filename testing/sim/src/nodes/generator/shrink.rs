//! Reduces a failing list to one from which no step and no feature can be removed.
use super::steps::{Action, Setup, Step, StepList};
use std::io;

/// Removes one feature each.
const SIMPLIFICATIONS: [fn(&mut Setup); 12] = [
    |setup| setup.nodes = 1,
    |setup| setup.two_clusters = false,
    |setup| setup.bucket = false,
    |setup| setup.level = None,
    |setup| setup.fsync = false,
    |setup| setup.two_log_dirs = false,
    |setup| setup.small_segments = false,
    |setup| setup.frequent_sweeps = false,
    |setup| setup.poll_offsets = false,
    |setup| setup.drift = false,
    |setup| setup.skew_ms = None,
    |setup| setup.long_sessions = false,
];

/// `failing_steps` runs a list. If that shows the violation, it returns how many steps had begun.
pub(super) fn shrink(
    mut list: StepList,
    mut failing_steps: impl FnMut(&StepList) -> io::Result<Option<usize>>,
) -> io::Result<StepList> {
    let mut adopts = |list: &mut StepList, mut candidate: StepList| -> io::Result<bool> {
        let Some(steps) = (candidate != *list).then(|| failing_steps(&candidate)).transpose()?.flatten()
        else {
            return Ok(false);
        };
        candidate.steps.truncate(steps);
        *list = candidate;
        Ok(true)
    };
    let mut length = list.steps.len().div_ceil(4).max(1);
    loop {
        let before = list.clone();
        for simplify in SIMPLIFICATIONS.iter().filter(|_| length == 1 || before.setup.nodes > 1) {
            let mut candidate = list.clone();
            simplify(&mut candidate.setup);
            adopts(&mut list, candidate)?;
        }
        // Later steps depend on earlier ones, so they go first.
        let mut end = list.steps.len();
        while end > 0 {
            let (start, mut candidate) = (end.saturating_sub(length), list.clone());
            candidate.steps.drain(start..end);
            if !adopts(&mut list, candidate)?
                && length == 1
                && !matches!(list.steps[start].action, Action::Wait { .. })
            {
                // The step may matter only for the time that it takes.
                let mut candidate = list.clone();
                candidate.steps[start] = Step::from(Action::Wait { ms: 3_000 });
                adopts(&mut list, candidate)?;
            }
            end = start.min(list.steps.len());
        }
        if length == 1 && list == before {
            return Ok(list);
        }
        length = length.div_ceil(2);
    }
}
