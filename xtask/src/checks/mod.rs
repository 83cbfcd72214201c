//! The two commands that CI runs. `cargo xtask test`, in this file, needs only Rust and a C compiler. `cargo xtask e2e` runs what
//! needs other programs.
//!
//! A failed step does not stop later ones, so one run reports every problem.
//!
//! Invariant: every seed is fixed, so the same commit gives the same result. Random seeds and long-running checks are in `cargo
//! xtask soak`.

mod costs;
mod deny;
pub(crate) mod e2e;
mod pytest;
mod scripts;
mod summary;
mod unit;

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use self::costs::Costs;
use self::summary::{Details, Step};
use crate::{child, debug, process, tidy};

/// The arguments of `cargo xtask test` and `cargo xtask e2e`.
#[derive(clap::Args, Default)]
pub(crate) struct Arguments {
    /// Run just this step; may be given several times
    #[arg(long = "only", value_name = "STEP")]
    only: Vec<String>,
    /// Also run the Rust tests of xtask/long-tests.txt; only for `cargo xtask test`
    #[arg(long)]
    long: bool,
    /// Print the names of the steps, with their recorded times, and stop
    #[arg(long)]
    list: bool,
    /// Write the measured times to xtask/costs.txt, by which later runs are scheduled; use an idle host
    #[arg(long)]
    record_costs: bool,
}

/// The work of a step of `cargo xtask test`.
type Check = fn(&Path, &Arguments, &Costs, &mut Details) -> Result<()>;

/// Fast checks come first, so that simple mistakes are reported early. No test runs beside the compiler.
const CHECKS: [(&str, Check); 5] = [
    ("fmt", |root, _, _, _| {
        process::run(Command::new("cargo").current_dir(root).args(["fmt", "--all", "--check"]))
    }),
    ("tidy", |root, _, _, _| tidy::run(root)),
    ("clippy", |root, _, _, _| debug::build(root)?.deny_warnings()),
    ("unit", |root, arguments, costs, details| {
        let mut tests = unit::plain_tests(root, &debug::build(root)?, details)?;
        unit::select_long(&mut tests, arguments.long, details)?;
        unit::run("unit", &tests, costs, details)
    }),
    ("nodes", |root, _, costs, details| {
        debug::build(root)?;
        unit::run("nodes", &unit::node_seeds(root), costs, details)
    }),
];

/// `cargo xtask test`.
pub(crate) fn test(root: &Path, arguments: &Arguments) -> Result<()> {
    arguments.run(root, &CHECKS.map(|(name, _)| name.to_owned()), |costs| {
        let chosen = CHECKS.iter().filter(|(name, _)| arguments.includes(name));
        Ok(chosen
            .map(|(name, check)| Step::run(name, |details| check(root, arguments, costs, details)))
            .collect())
    })
}

impl Arguments {
    fn includes(&self, step: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == step)
    }

    /// Lists the steps that are called `names`, or lets `steps` run them and prints the summary.
    fn run(
        &self,
        root: &Path,
        names: &[String],
        steps: impl FnOnce(&Costs) -> Result<Vec<Step>>,
    ) -> Result<()> {
        if let Some(unknown) = self.only.iter().find(|name| !names.contains(name)) {
            bail!("there is no step `{unknown}`; the steps are: {}", names.join(", "));
        }
        let costs = Costs::load(root)?;
        if self.list {
            for name in names {
                println!("{name:<24} {:>7.1} s", costs.of(name).elapsed.as_secs_f64());
            }
            return Ok(());
        }
        let begun = child::now();
        let steps = steps(&costs)?;
        if self.record_costs {
            costs.record(root, &steps)?;
        }
        summary::conclude(&steps, begun.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_step_is_rejected_with_the_list_of_steps() {
        let arguments = Arguments { only: vec!["nothing".to_owned()], ..Arguments::default() };
        let error = test(&crate::root(), &arguments).unwrap_err();
        assert!(error.to_string().contains("the steps are: fmt, tidy"), "{error}");
    }
}
