//! Generated runs: a seed draws a subset of the features and a sequence of steps of applications, operators and faults.
//!
//! | Files | Job |
//! |---|---|
//! | `steps`, `draw` | What a run consists of, and how a seed selects it |
//! | `simulation`, `execute` | The clusters, and the execution of a step |
//! | `client`, `topics`, `producers`, `consumers`, `znodes` | Applications |
//! | `links`, `restores`, `faults` | Operators and faults |
//! | `model`, `observation`, `judge`, `audit` | What must exist, what exists, their comparison, and when it is made |
//! | `campaign`, `shrink` | Many seeds, and the reduction of a failing one |
//!
//! Invariant: the steps are drawn from their own random numbers, so the list of a run replays it exactly.
mod audit;
pub mod campaign;
mod client;
mod consumers;
mod draw;
mod execute;
mod faults;
mod judge;
mod links;
mod model;
mod observation;
mod producers;
mod restores;
mod shrink;
mod simulation;
mod steps;
mod topics;
mod znodes;

pub use model::Check;
pub use steps::StepList;

use super::Mutant;
use draw::Generator;
use serde::{Deserialize, Serialize};
use simulation::{Ended, Simulation};
use std::collections::BTreeSet;

/// Where the steps of a run come from.
pub enum Source {
    /// They are drawn.
    Seed(u64),
    /// They are given.
    List(StepList),
}

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The injected bug.
    pub mutant: Option<Mutant>,
    /// Whether every event is printed.
    pub loud: bool,
    /// The run ends at the first violation of this kind. Otherwise it continues as long as it can, so that one fault hides no other.
    pub until: Option<Check>,
}

/// The first violation of one kind in a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Violation {
    check: Check,
    /// How many steps had begun.
    steps: usize,
    text: String,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The step list, with the outcome of each step as a comment.
    listing: String,
    violations: Vec<Violation>,
    /// Whether it ended early because a cluster waited for a manual repair, and said so.
    needs_operator: bool,
    virtual_ms: u64,
    /// The hash of everything that happened.
    trace: u64,
    marks: BTreeSet<String>,
}

/// Executes one run. It needs a process of its own, as [`super::run`] does.
pub fn run(source: Source, options: Options) -> Report {
    let (setup, mut generator, mut given) = match source {
        Source::Seed(seed) => {
            let (setup, generator) = Generator::new(seed, options.mutant);
            (setup, Some(generator), Vec::new().into_iter())
        }
        Source::List(list) => (list.setup, None, list.steps.into_iter()),
    };
    let mut report = Report { listing: format!("{setup}\n"), ..Report::default() };
    let mut simulation = Simulation::new(setup, options);
    let (mut steps, mut result) = (0, simulation.heal_all());
    while result.is_ok() && !report.violations.iter().any(|it| Some(it.check) == options.until) {
        let step = generator.as_mut().map_or_else(|| given.next(), |it| it.next(&simulation));
        let Some(step) = step else {
            result = simulation.finish();
            break;
        };
        steps += 1;
        let outcome = simulation.execute(step);
        let (Ok(text) | Err(Ended(text))) = &outcome;
        report.listing += &format!("{step:58} # {:5.1} s: {text}\n", simulation.hosts.now_ms as f64 / 1e3);
        report.add_violations(&simulation, steps);
        result = outcome.map(drop);
    }
    report.needs_operator = result.is_err() && simulation.needs_operator;
    report.add_violations(&simulation, steps);
    (report.virtual_ms, report.trace) =
        (simulation.hosts.now_ms - simulation.downtime_ms, simulation.hosts.network.trace().0);
    report.marks = base::marks::reached().into_iter().map(str::to_owned).collect();
    report
}

impl Report {
    fn add_violations(&mut self, simulation: &Simulation, steps: usize) {
        for (check, text) in simulation.model.borrow_mut().findings.drain(..) {
            if self.violations.iter().all(|it| it.check != check) {
                self.listing += &format!("# FAILED {check}: {}\n", text.trim_end().replace('\n', "\n# "));
                self.violations.push(Violation { check, steps, text });
            }
        }
    }
}
