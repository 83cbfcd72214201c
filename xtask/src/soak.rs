//! `cargo xtask soak`: all long-running checks, with random seeds, for any duration: simulations of the core and of whole nodes,
//! property tests, chaos tests, rolling upgrades, the full black-box suites, injected bugs, and the exhaustive model check.
//!
//! Invariant: every part is a shell command that includes its seed, so a failure is reproduced by the line that the final summary
//! prints.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::{plan, process};

/// The arguments of `cargo xtask soak`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// For how long new rounds begin
    #[arg(long, default_value_t = 60)]
    minutes: u64,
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
    /// Property tests
    Properties,
    /// Fault injection on three nodes under client load
    Chaos,
    /// Rolling upgrades from each release, under load
    Upgrade,
    /// The Helm chart on a local Kubernetes cluster
    Kubernetes,
    /// Tiered storage on a real S3 server
    S3,
    /// The Flink examples
    Flink,
    /// ClickHouse's client against three nodes
    Clickhouse,
    /// SQL, which has a workspace of its own
    Sql,
    /// The complete compatibility suites
    Suites,
    /// The fuzz targets and the API documentation must build
    Builds,
    /// Planted bugs, each of which must be found
    Mutants,
    /// Exhaustive model checking, including the large configurations
    Model,
}

impl Part {
    /// In the order of a round: parts that find the most bugs per minute come first.
    const ALL: [Part; 14] = [
        Part::Builds,
        Part::FaultSimulation,
        Part::Nodes,
        Part::Properties,
        Part::Chaos,
        Part::Upgrade,
        Part::Kubernetes,
        Part::S3,
        Part::Flink,
        Part::Clickhouse,
        Part::Sql,
        Part::Suites,
        Part::Mutants,
        Part::Model,
    ];

    /// Whether the part is randomized, so that another round can find more.
    const fn has_seeds(self) -> bool {
        matches!(self, Part::FaultSimulation | Part::Nodes | Part::Properties | Part::Chaos | Part::Sql)
    }

    /// The command lines of one round.
    fn commands(self, seed: u64) -> Vec<String> {
        let one = |command: String| vec![command];
        match self {
            Part::FaultSimulation => one(format!("cargo xtask sim --seeds 20000 --seed {seed}")),
            Part::Nodes => vec![
                format!("cargo xtask sim --nodes --seeds 200 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario bucket-history --seeds 10 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario standby --seeds 30 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario migration --seeds 30 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario no-quorum --seeds 16 --seed {seed}"),
                format!("cargo xtask sim --nodes --scenario balancing --count 30 --seeds 2 --seed {seed}"),
            ],
            Part::Properties => one(format!("env PROPTEST_RNG_SEED={seed} cargo xtask test --only unit")),
            Part::Chaos => one(format!("cargo xtask chaos --rounds 5 --seed {seed}")),
            Part::Upgrade => one("cargo xtask upgrade".to_owned()),
            Part::Kubernetes => one("cargo xtask kubernetes".to_owned()),
            Part::S3 => one("env ZOOLOG_BUCKET=s3 cargo xtask compat tiered".to_owned()),
            Part::Flink => one("cargo xtask compat examples -k flink".to_owned()),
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
            Part::Builds => vec![
                "cargo build --manifest-path fuzz/Cargo.toml".to_owned(),
                "env RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --no-deps --locked".to_owned(),
            ],
            Part::Model => one("cargo xtask model --large".to_owned()),
        }
    }
}

/// Runs rounds until the time is over; an error if any command failed.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let is_wanted = |part: &Part| arguments.only.is_empty() || arguments.only.contains(part);
    let parts: Vec<Part> = Part::ALL.into_iter().filter(is_wanted).collect();
    let (begun, time) = (plan::now(), Duration::from_secs(arguments.minutes * 60));
    let (mut ran, mut failed) = (0, Vec::new());
    for round in 0.. {
        let again = |part: &&Part| round == 0 || part.has_seeds();
        let commands: Vec<String> =
            parts.iter().filter(again).flat_map(|part| part.commands(fresh_seed())).collect();
        if commands.is_empty() {
            break;
        }
        for command in commands {
            if begun.elapsed() >= time {
                return conclude(ran, &failed);
            }
            println!("\n==> {command}");
            ran += 1;
            if let Err(error) = typed(root, &command) {
                println!("{error:#}");
                failed.push(command);
            }
        }
    }
    conclude(ran, &failed)
}

fn conclude(ran: usize, failed: &[String]) -> Result<()> {
    println!("\n{} passed, {} failed", ran - failed.len(), failed.len());
    if failed.is_empty() {
        return Ok(());
    }
    bail!("replay what failed:\n  {}", failed.join("\n  "))
}

/// Runs a command line whose arguments contain no spaces.
fn typed(root: &Path, line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let program = words.next().unwrap_or_default();
    process::run(Command::new(program).current_dir(root).args(words).env(plan::STRICT_VARIABLE, "1"))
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
        let error = conclude(2, &["cargo xtask model --large".to_owned()]).expect_err("one of two failed");
        assert!(error.to_string().ends_with("\n  cargo xtask model --large"), "{error}");
    }
}
