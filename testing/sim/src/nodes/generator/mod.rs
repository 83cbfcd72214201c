//! Generated runs: a seed draws a subset of the features and a sequence of steps of applications, operators and faults.
//!
//! | Files | Job |
//! |---|---|
//! | `steps`, `draw`, `variation` | What a run consists of, and how a seed draws it or derives it from other lists |
//! | `simulation`, `execute` | The clusters, and the execution of a step |
//! | `client`, `topics`, `producers`, `consumers`, `shares`, `local_groups`, `long_running` | Kafka applications |
//! | `znodes`, `sessions`, `undo`, `schemas` | Other applications |
//! | `links`, `link_status`, `status`, `maintenance`, `unclean_elections`, `restores`, `moved_replicas` | Operators |
//! | `balancing`, `balancer_control`, `node_maintenance`, `node_removal` | Drains, balancing, and the maintenance and removal of nodes |
//! | `commands`, `group_commands`, `transaction_aborts`, `schema_commands`, `reassignments`, `cleanup_policy` | Commands for groups, transactions, schemas and topics |
//! | `import`, `tree_restores` | Restores from a bucket, a snapshot or the history |
//! | `faults`, `disks` | Faults |
//! | `model`, `observation`, `judge`, `group_offsets`, `skipped_keys`, `deletions`, `left_behind`, `copies`, `audit` | What must exist, what exists, their comparison, and when it is made |
//! | `campaign`, `shrink` | Many seeds, and the reduction of a failing one |
//!
//! Invariant: the steps are drawn from their own random numbers, so the list of a run replays it exactly.
mod audit;
mod balancer_control;
mod balancing;
pub mod campaign;
mod cleanup_policy;
mod client;
mod commands;
mod consumers;
mod copies;
mod deletions;
mod disks;
mod draw;
mod execute;
mod faults;
mod group_commands;
mod group_offsets;
mod import;
mod judge;
mod left_behind;
mod link_status;
mod links;
mod local_groups;
mod long_running;
mod maintenance;
mod model;
mod moved_replicas;
mod node_maintenance;
mod node_removal;
mod observation;
mod producers;
mod reassignments;
mod restores;
mod schema_commands;
mod schemas;
mod sessions;
mod shares;
mod shrink;
mod simulation;
mod skipped_keys;
mod status;
mod steps;
mod topics;
mod transaction_aborts;
mod tree_restores;
mod unclean_elections;
mod undo;
mod variation;
mod znodes;

pub use model::Check;
pub use steps::StepList;
pub use variation::Variations;
pub(super) use znodes::LOCKS;

use super::random::SeededRandom;
use super::{Clean, Mutant};
use draw::Generator;
use serde::{Deserialize, Serialize};
use simulation::Simulation;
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
    /// Whether the run ends at the first violation of any kind.
    pub fails_fast: bool,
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
    virtual_ms: u64,
    /// The hash of everything that happened.
    trace: u64,
    events: u64,
    /// How many records were sent.
    writes: u64,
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
    let is_final = |it: &Violation| options.fails_fast || Some(it.check) == options.until;
    while result.is_ok() && !report.violations.iter().any(is_final) {
        let step = generator.as_mut().map_or_else(|| given.next(), |it| it.next(&simulation));
        let Some(step) = step else {
            // A violation is among the findings.
            let _ended = simulation.finish();
            break;
        };
        steps += 1;
        let outcome = simulation.execute(step);
        let text = outcome.as_deref().unwrap_or("failed");
        report.listing += &format!("{step:58} # {:5.1} s: {text}\n", simulation.hosts.now_ms as f64 / 1e3);
        report.add_violations(&simulation, steps);
        result = outcome.map(drop);
    }
    report.add_violations(&simulation, steps);
    (report.trace, report.events) = simulation.hosts.network.trace();
    report.virtual_ms = simulation.hosts.now_ms - simulation.downtime_ms;
    report.writes = simulation.model.borrow().writes.len() as u64;
    report.marks = base::marks::reached().into_iter().map(str::to_owned).collect();
    report
}

/// Runs the steps of a scenario. The seed selects the size of the clusters, fsync and the errors of the clocks. A failure is the whole
/// list, with the outcome of each step.
pub(super) fn run_scenario(steps: &str, seed: u64, options: &super::Options) -> Result<Clean, String> {
    let (mut list, mut rng) = (steps.parse::<StepList>()?, SeededRandom::new(!seed));
    let setup = &mut list.setup;
    (setup.seed, setup.nodes) = (seed, options.nodes.unwrap_or(*rng.pick(&[1, 3, 3])));
    (setup.fsync, setup.drift) = (setup.nodes == 1 || rng.chance(500), rng.chance(400));
    setup.skew_ms = Some(rng.below(200_000) as i64 - 100_000).filter(|_| rng.chance(500));
    let report = run(
        Source::List(list),
        Options { mutant: options.mutant, loud: options.loud, until: None, fails_fast: true },
    );
    match report.violations.is_empty() && !report.listing.contains(execute::SKIPPED) {
        true => Ok(Clean { trace: report.trace, events: report.events, writes: report.writes }),
        false => Err(report.listing),
    }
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
