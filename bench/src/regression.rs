//! What a change of ours is worth: the same workloads, turn by turn, with an earlier build in the peer's place.
//!
//! Invariant: nothing of it is kept; the ratios belong into the message of the commit.
use super::ratios::comparisons;
use super::report::{number, ratio};
use super::runner::Runner;
use super::server::Context;
use super::store::{Record, Store};
use super::workload::Workload;
use anyhow::{Context as _, Result};
use std::path::Path;

/// Measures both builds and prints their figures. Open loops take their rates from the store.
pub(crate) fn run(context: &Context, earlier: &Path, workloads: &[&Workload], store: &Store) -> Result<()> {
    let earlier = Context { binary: std::path::absolute(earlier)?, ..context.clone() };
    let mut runner = Runner::beside(context, &earlier);
    for workload in workloads {
        let record = runner.measure(workload, store).with_context(|| workload.name.clone())?;
        print!("{}", lines(&record));
    }
    Ok(())
}

fn lines(record: &Record) -> String {
    let lines = comparisons(record).into_iter().map(|found| {
        let (earlier, now) = (found.theirs.map_or("-".to_owned(), number), number(found.ours));
        format!("{}, {}: {earlier} before, {now} now, {}\n", record.name, found.figure, ratio(found.ratio))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figure;
    use crate::server::Kind;

    #[test]
    fn a_line_has_both_figures_and_the_ratios_of_the_turns() {
        let workload = Workload::new("zk/a", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new()));
        let mut record = Record::new(&workload, false, 0);
        let turns = |values: [f64; 2]| values.map(|value| vec![Figure::higher("speed", value)]).to_vec();
        (record.ours, record.theirs) = (turns([300.0, 500.0]), turns([200.0, 200.0]));
        assert_eq!(lines(&record), "zk/a, speed: 200 before, 400 now, 2.00 (1.50 - 2.50)\n");
    }
}
