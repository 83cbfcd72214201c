//! `cargo xtask soak`: all long-running checks, with random seeds: simulations of the core and of whole nodes, property tests, chaos
//! tests, rolling upgrades, the full black-box suites, instruction counts, injected bugs, and the exhaustive model check.
//!
//! Invariants: every part is a shell command that includes its seed, so a failure is reproduced by the line that the final summary
//! prints. A run succeeds only if it has finished one whole round.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{child, process};

/// The arguments of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Repeat the randomized parts for this long; fails if the first round takes longer [default: one whole round]
    #[arg(long)]
    minutes: Option<u64>,
    /// Just this part; may be given several times
    #[arg(long = "only", value_name = "PART", value_enum)]
    only: Vec<Part>,
}

/// A part of the soak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Randomized fault simulation of the consensus core
    #[value(name = "storms")]
    FaultSimulation,
    /// Deterministic simulation of whole nodes
    Nodes,
    /// The Rust tests, including the long ones, with new seeds for the property tests
    Properties,
    /// Fault injection on three nodes under client load
    Chaos,
    /// Rolling upgrades from each release, under load
    Upgrade,
    /// Migrations from each ZooKeeper release, with an operator's slip
    Slips,
    /// The Helm chart on a local Kubernetes cluster
    Kubernetes,
    /// Tiered storage on a real S3 server
    S3,
    /// The Flink examples
    Flink,
    /// Kafka Connect with Debezium and Apache Iceberg's sink
    Connect,
    /// ClickHouse's client against three nodes
    Clickhouse,
    /// SQL, which has a workspace of its own
    Sql,
    /// The complete compatibility suites
    Suites,
    /// The instruction counts of the hot paths
    Guard,
    /// The release build, the fuzz targets and the API documentation must build, and the server must type-check for macOS
    Builds,
    /// Planted bugs, each of which must be found
    Mutants,
    /// Exhaustive model checking, including the large configurations
    Model,
}

impl Part {
    /// In the order of a round: parts that find the most bugs per minute come first.
    const ALL: [Part; 17] = [
        Part::Builds,
        Part::Guard,
        Part::FaultSimulation,
        Part::Nodes,
        Part::Properties,
        Part::Chaos,
        Part::Upgrade,
        Part::Slips,
        Part::Kubernetes,
        Part::S3,
        Part::Flink,
        Part::Connect,
        Part::Clickhouse,
        Part::Sql,
        Part::Suites,
        Part::Mutants,
        Part::Model,
    ];

    /// Whether the part is randomized, so that another round can find more.
    const fn has_seeds(self) -> bool {
        matches!(
            self,
            Part::FaultSimulation | Part::Nodes | Part::Properties | Part::Chaos | Part::Slips | Part::Sql
        )
    }

    /// The command lines of one round.
    fn commands(self, seed: u64) -> Vec<String> {
        let one = |command: String| vec![command];
        match self {
            Part::FaultSimulation => one(format!("cargo xtask sim --seeds 20000 --seed {seed}")),
            Part::Nodes => vec![
                format!("cargo xtask sim --generate --cpu-minutes 10 --marks --shrink --seed {seed}"),
                format!(
                    "cargo xtask sim --generate --vary testing/sim/regressions --cpu-minutes 10 --shrink --seed {seed}"
                ),
                format!("cargo xtask sim --nodes --seeds 200 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario bucket-history --seeds 10 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario standby --seeds 30 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario migration --seeds 30 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario no-quorum --seeds 16 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario balancing --count 30 --seeds 2 --seed {seed}"),
            ],
            Part::Properties => {
                one(format!("env PROPTEST_RNG_SEED={seed} cargo xtask test --only unit --long"))
            }
            Part::Chaos => one(format!("cargo xtask chaos --rounds 5 --seed {seed}")),
            Part::Upgrade => one("cargo xtask upgrade".to_owned()),
            Part::Slips => one(format!("env SLIP_SEED={seed} cargo xtask compat moving -k test_slips")),
            Part::Kubernetes => one("cargo xtask kubernetes".to_owned()),
            Part::S3 => one("env ZOOLOG_BUCKET=s3 cargo xtask compat tiered".to_owned()),
            Part::Flink => one("cargo xtask compat examples -k flink".to_owned()),
            Part::Connect => one("cargo xtask compat connect".to_owned()),
            Part::Clickhouse => one("cargo xtask compat clickhouse -k chdb".to_owned()),
            Part::Sql => one(format!("cargo xtask sql --seed {seed}")),
            Part::Suites => one("cargo xtask compat".to_owned()),
            Part::Mutants => [
                "sim --mutants",
                "sim --nodes --mutants",
                "model --mutants",
                "chaos --rounds 1 --plant aborted-is-shown",
                "chaos --rounds 1 --plant commit-aborts",
                "chaos --rounds 1 --plant offset-forgotten",
                "chaos --rounds 1 --plant accept-forgotten",
                "chaos --rounds 1 --plant counted-twice",
            ]
            .map(|arguments| format!("cargo xtask {arguments}"))
            .to_vec(),
            Part::Guard => one("cargo xtask guard".to_owned()),
            Part::Builds => vec![
                "cargo run --release --locked -- --version".to_owned(),
                "cargo build --manifest-path fuzz/Cargo.toml".to_owned(),
                "env RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --locked".to_owned(),
                "cargo xtask macos".to_owned(),
            ],
            Part::Model => one("cargo xtask model --large".to_owned()),
        }
    }
}

/// What a run did with its commands.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    passed: usize,
    failed: Vec<String>,
    /// The commands of the first round that the time limit left out.
    left_out: Vec<String>,
}

/// Runs one round, or rounds until the time is over. Fails if a command failed or the first round is incomplete.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let is_wanted = |part: &Part| arguments.only.is_empty() || arguments.only.contains(part);
    let parts: Vec<Part> = Part::ALL.into_iter().filter(is_wanted).collect();
    let begun = child::now();
    let may_begin = |round| match arguments.minutes {
        Some(minutes) => begun.elapsed() < Duration::from_secs(minutes.saturating_mul(60)),
        None => round == 0,
    };
    let passes = |command: &str| {
        println!("\n==> {command}");
        let (result, cost) = child::measure(|| typed(root, command));
        println!("<== {:.0} s, {:.0} CPU seconds", cost.elapsed.as_secs_f64(), cost.cpu.as_secs_f64());
        result.inspect_err(|error| println!("{error:#}")).is_ok()
    };
    rounds(&parts, may_begin, passes).conclude()
}

/// Runs the parts, and then repeats those with seeds, for as long as a command of that round may begin.
fn rounds(
    parts: &[Part],
    mut may_begin: impl FnMut(usize) -> bool,
    mut passes: impl FnMut(&str) -> bool,
) -> Tally {
    let mut tally = Tally::default();
    for round in 0.. {
        let parts_of_round = parts.iter().filter(|part| round == 0 || part.has_seeds());
        for command in parts_of_round.flat_map(|part| part.commands(fresh_seed())) {
            match may_begin(round) {
                true if passes(&command) => tally.passed += 1,
                true => tally.failed.push(command),
                false if round == 0 => tally.left_out.push(command),
                false => return tally,
            }
        }
        if !parts.iter().any(|part| part.has_seeds()) {
            break;
        }
    }
    tally
}

impl Tally {
    fn conclude(&self) -> Result<()> {
        println!("\n{} passed, {} failed, {} skipped", self.passed, self.failed.len(), self.left_out.len());
        let lists = [("replay what failed", &self.failed), ("the time limit left out", &self.left_out)];
        let lists = lists.iter().filter(|(_, commands)| !commands.is_empty());
        let problems: Vec<String> =
            lists.map(|(what, commands)| format!("{what}:\n  {}", commands.join("\n  "))).collect();
        ensure!(problems.is_empty(), problems.join("\n"));
        Ok(())
    }
}

/// Runs a command line whose arguments contain no spaces.
fn typed(root: &Path, line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let program = words.next().unwrap_or_default();
    process::run(Command::new(program).current_dir(root).args(words))
}

/// A random seed that is short enough to type.
pub(crate) fn fresh_seed() -> u64 {
    RandomState::new().build_hasher().finish() >> 24
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_has_commands_and_randomized_ones_include_their_seed() {
        for part in Part::ALL {
            let commands = part.commands(4711);
            assert!(!commands.is_empty(), "{part:?}");
            assert_eq!(commands.iter().all(|command| command.contains("4711")), part.has_seeds(), "{part:?}");
        }
    }

    #[test]
    fn failed_commands_are_listed_at_the_end() {
        let tally = rounds(&[Part::Guard, Part::Model], |_| true, |command| command.ends_with("guard"));
        assert_eq!(
            tally.conclude().unwrap_err().to_string(),
            "replay what failed:\n  cargo xtask model --large"
        );
    }

    #[test]
    fn an_incomplete_first_round_fails_with_what_it_left_out() {
        let mut in_time = [true].into_iter();
        let tally = rounds(&[Part::Chaos, Part::Guard], |_| in_time.next().is_some(), |_| true);
        assert_eq!(
            tally.conclude().unwrap_err().to_string(),
            "the time limit left out:\n  cargo xtask guard"
        );
    }

    #[test]
    fn later_rounds_repeat_the_randomized_parts_and_may_end_anywhere() {
        let tally = rounds(&[Part::Chaos, Part::Guard], |round| round < 3, |_| true);
        assert_eq!(tally, Tally { passed: 4, ..Tally::default() });
    }

    #[test]
    fn the_workflow_runs_every_part() {
        use clap::ValueEnum;
        assert_eq!(Part::ALL.len(), Part::value_variants().len());
        let names =
            Part::ALL.map(|part| format!("          - {}\n", part.to_possible_value().unwrap().get_name()));
        assert!(include_str!("../../.github/workflows/soak.yml").contains(&names.concat()));
    }
}
