//! `cargo xtask sim`: randomized fault simulation of the consensus core or of whole nodes, one seed after another, and injected
//! bugs that it must detect. Invariants: the first seed is printed, and a failing seed is reported with the command that replays
//! it. The simulators are built with the `sim` profile.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::process;

/// The arguments of `cargo xtask sim`.
#[derive(clap::Args, Default)]
pub(crate) struct Arguments {
    /// How many seeds; for planted bugs, within how many each must be found
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed [default: random, or 0 for mutants]
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds run at a time [default: the number of CPUs]
    #[arg(long)]
    threads: Option<usize>,
    /// Print everything that happens; for one seed
    #[arg(long)]
    loud: bool,
    /// Plant every bug in turn, in the core or with --nodes in whole nodes, and demand that each is found
    #[arg(long)]
    mutants: bool,
    /// Plant just the bug of this name
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// Run whole nodes instead of the core alone
    #[arg(long)]
    nodes: bool,
    /// The number of nodes [default: derived from the seed]
    #[arg(long, requires = "nodes")]
    count: Option<usize>,
    /// No faults, but a loss, a rolling restart and a rebalance of so many nodes; prints what each costs
    #[arg(long, requires = "nodes", value_name = "NODES")]
    tour: Option<usize>,
    /// Whether the nodes have a broker [default: derived from the seed]
    #[arg(long, requires = "nodes")]
    brokers: Option<bool>,
    /// Whether the topic is tiered [default: derived from the seed]
    #[arg(long, requires = "nodes")]
    tiered: Option<bool>,
    /// The kind of run, such as full-stop or slow-disks; by default derived from the seed
    #[arg(long, requires = "nodes", value_name = "NAME")]
    scenario: Option<String>,
    /// Flip only this bit instead of random ones; a further one flips when the node has left the voters
    #[arg(long, requires = "nodes", value_name = "FILE:BYTE:BIT")]
    flip: Vec<String>,
    /// Run whole nodes with the features and the steps that each seed draws
    #[arg(long, conflicts_with = "nodes")]
    generate: bool,
    /// Run whole nodes with the steps in these files, or in the `.steps` files of these directories
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["nodes", "generate"])]
    replay: Vec<PathBuf>,
    /// Run generated seeds until they have used this much CPU time
    #[arg(long, requires = "generate")]
    cpu_minutes: Option<u64>,
    /// Run only the generated seeds whose setup has these words, such as nodes=3,bucket or two-clusters,compacted
    #[arg(long, requires = "generate", value_name = "WORDS", value_delimiter = ',')]
    with: Vec<String>,
    /// Derive the steps of each seed from the `.steps` files of this directory, instead of drawing them
    #[arg(long, requires = "generate", conflicts_with = "with", value_name = "DIRECTORY")]
    vary: Option<PathBuf>,
    /// Look only for this kind of violation in generated steps, such as record-lost
    #[arg(long, value_name = "KIND")]
    check: Option<String>,
    /// Reduce failing steps to a short list
    #[arg(long)]
    shrink: bool,
    /// List the coverage marks that no run of whole nodes has reached
    #[arg(long)]
    marks: bool,
}

/// Runs the selected simulation. Fails if a seed violates an invariant or an injected bug is not detected.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let has_whole_nodes = arguments.nodes || arguments.generate || !arguments.replay.is_empty();
    if has_whole_nodes { nodes(root, arguments) } else { core(root, arguments) }
}

/// Simulates the consensus core, with or without injected bugs.
fn core(root: &Path, arguments: &Arguments) -> Result<()> {
    let mut command = checker("quorum-sim", "simulate", "sim", root);
    let numbers = [
        ("--seeds", arguments.seeds),
        ("--seed", arguments.seed),
        ("--threads", arguments.threads.map(|threads| threads as u64)),
    ];
    pass_on(arguments, &numbers, &mut command);
    process::run(&mut command)
}

/// The command that builds and runs a checker with a cargo profile.
fn checker(package: &str, program: &str, profile: &str, root: &Path) -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(root).args(["run", "--quiet", "--locked", "--profile", profile]);
    command.args(["--package", package, "--bin", program, "--"]);
    command
}

/// Forwards the arguments that both checkers accept.
fn pass_on(arguments: &Arguments, numbers: &[(&str, Option<u64>)], command: &mut Command) {
    for (flag, number) in numbers {
        if let Some(number) = number {
            command.args([flag, number.to_string().as_str()]);
        }
    }
    if let Some(name) = &arguments.mutant {
        command.args(["--mutant", name]);
    }
    for (flag, set) in [("--loud", arguments.loud), ("--mutants", arguments.mutants)] {
        if set {
            command.arg(flag);
        }
    }
}

fn nodes(root: &Path, arguments: &Arguments) -> Result<()> {
    let mut command = checker("sim", "nodes", "sim", root);
    let numbers = [
        ("--seeds", arguments.seeds),
        ("--seed", arguments.seed),
        ("--jobs", arguments.threads.map(|threads| threads as u64)),
        ("--count", arguments.count.map(|count| count as u64)),
        ("--cpu-minutes", arguments.cpu_minutes),
        ("--tour", arguments.tour.map(|nodes| nodes as u64)),
    ];
    pass_on(arguments, &numbers, &mut command);
    if let Some(scenario) = &arguments.scenario {
        command.args(["--scenario", scenario]);
    }
    if let Some(check) = &arguments.check {
        command.args(["--check", check]);
    }
    let flags =
        [("--generate", arguments.generate), ("--shrink", arguments.shrink), ("--marks", arguments.marks)];
    command.args(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag));
    command.args(arguments.with.iter().flat_map(|word| ["--with", word]));
    command.args(arguments.flip.iter().flat_map(|bit| ["--flip", bit]));
    for file in &arguments.replay {
        command.arg("--replay").arg(std::path::absolute(file)?);
    }
    if let Some(directory) = &arguments.vary {
        command.arg("--vary").arg(std::path::absolute(directory)?);
    }
    if let Some(tiered) = arguments.tiered {
        command.args(["--tiered", &tiered.to_string()]);
    }
    if let Some(brokers) = arguments.brokers {
        command.args(["--brokers", &brokers.to_string()]);
    }
    process::run(&mut command)
}
