//! Measures the effect of a change: the same workloads in alternating runs, with an earlier build in place of the peer.
//!
//! Invariant: no results are stored; the ratios belong in the commit message.
use super::ratios::compare;
use super::runner::Runner;
use super::server::Context;
use super::store::Turns;
use super::tables::{NONE, number, spread};
use super::workload::Workload;
use anyhow::{Context as _, Result};
use std::path::Path;

/// Measures both builds and prints their figures.
pub(crate) fn run(context: &Context, earlier: &Path, workloads: &[&Workload]) -> Result<()> {
    let earlier = Context { binary: std::path::absolute(earlier)?, ..context.clone() };
    let mut runner = Runner::beside(context, &earlier);
    for workload in workloads {
        let turns = runner.measure(workload).with_context(|| workload.name.clone())?;
        print!("{}", lines(&workload.name, &turns));
    }
    Ok(())
}

fn lines(name: &str, turns: &Turns) -> String {
    let lines = compare(turns, &[]).into_iter().map(|found| {
        let (earlier, now) = (found.theirs.map_or(NONE.to_owned(), number), number(found.ours));
        format!(
            "{}, {}: {earlier} before, {now} now, {}\n",
            name,
            found.figure,
            found.ratio.map_or(NONE.to_owned(), spread)
        )
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figure;

    #[test]
    fn a_line_has_both_figures_and_the_ratios_of_the_runs() {
        let turns = |values: [f64; 2]| values.map(|value| vec![Figure::higher("speed", value)]).to_vec();
        let turns = Turns { ours: turns([300.0, 500.0]), theirs: turns([200.0, 200.0]) };
        assert_eq!(lines("zk/a", &turns), "zk/a, speed: 200 before, 400 now, 2.00 (1.50 - 2.50)\n");
    }
}
