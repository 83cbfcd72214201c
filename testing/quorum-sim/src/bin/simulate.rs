//! `cargo xtask sim`: randomized fault simulations of clusters that run the consensus core, one per seed. Prints the first seed
//! and, for a seed that violates an invariant, the violation and the command that replays it. With planted bugs, it instead
//! requires that each is found.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use quorum_sim::clusters::{Broken, End, Outages, run, run_scenario, sweep};
use quorum_sim::{CoveragePoint, Mutant};

/// The default number of seeds, without and with a planted bug.
const SEEDS: u64 = 2_000;
const MUTANT_SEEDS: u64 = 10_000;

/// The command line.
#[derive(Parser)]
#[command(name = "cargo xtask sim", about = "Storms over clusters that run the consensus core")]
struct Arguments {
    /// How many seeds; 2,000 by default, 10,000 for each planted bug
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed; random by default, 0 for planted bugs
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds run at a time; one per core by default
    #[arg(long)]
    threads: Option<usize>,
    /// Run just the first seed, and print everything that happens
    #[arg(long)]
    loud: bool,
    /// Plant every bug in turn, and demand that each is found
    #[arg(long)]
    mutants: bool,
    /// Plant this bug, and demand that it is found
    #[arg(long, value_parser = mutant)]
    mutant: Option<Mutant>,
    /// Instead measure how long clusters are without a leader, over this many seeds for each kind of leader failure
    #[arg(long, value_name = "ROUNDS")]
    outages: Option<u64>,
    /// Instead run the scenario in this file, and print it with what really happens
    #[arg(long, value_name = "FILE")]
    story: Option<PathBuf>,
}

fn mutant(name: &str) -> Result<Mutant, String> {
    let names: Vec<&str> = Mutant::ALL.into_iter().map(Mutant::name).collect();
    Mutant::of_name(name).ok_or_else(|| format!("there are {}", names.join(", ")))
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(path) = &arguments.story {
        return match std::fs::read_to_string(path) {
            Ok(scenario) => {
                print!("{}", run_scenario(&scenario));
                ExitCode::SUCCESS
            }
            Err(error) => {
                eprintln!("{}: {error}", path.display());
                ExitCode::FAILURE
            }
        };
    }
    if let Some(rounds) = arguments.outages {
        let cases = [3, 5].into_iter().flat_map(|voters| End::ALL.map(|end| (voters, end)));
        // Three voters cannot tolerate two failures.
        for (voters, end) in cases.filter(|(voters, end)| *voters > 3 || *end != End::DiesAfterAnother) {
            println!("{voters} voters, {}: {}", end.name(), Outages::measure(voters, rounds, end));
        }
        return ExitCode::SUCCESS;
    }
    let threads =
        arguments.threads.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    let plants = arguments.mutants || arguments.mutant.is_some();
    let first = arguments.seed.unwrap_or_else(|| if plants { 0 } else { fresh_seed() });
    let is_good = if arguments.loud {
        replay(first, arguments.mutant)
    } else if plants {
        let visible = Mutant::ALL.into_iter().filter(|mutant| !mutant.needs_conversion()).collect();
        let all = arguments.mutant.map_or(visible, |mutant| vec![mutant]);
        let seeds = arguments.seeds.unwrap_or(MUTANT_SEEDS);
        all.into_iter().filter(|mutant| !find_mutant(first, seeds, threads, *mutant)).count() == 0
    } else {
        run_seeds(first, arguments.seeds.unwrap_or(SEEDS), threads)
    };
    if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay(seed: u64, mutant: Option<Mutant>) -> bool {
    let outcome = run(seed, mutant, true);
    match &outcome {
        Ok(_) => println!("seed {seed} is clean"),
        Err(how) => println!("seed {seed} broke a promise: {how}"),
    }
    outcome.is_ok()
}

fn run_seeds(first: u64, seeds: u64, threads: usize) -> bool {
    println!("storms over the core: seeds from {first}");
    let outcome = sweep(first, seeds, threads, None);
    if let Some(Broken { seed, how }) = outcome.broken {
        println!("seed {seed} broke a promise: {how}\nreplay: cargo xtask sim --loud --seed {seed}");
        return false;
    }
    let seen = CoveragePoint::ALL.into_iter().filter(|point| outcome.seen.count(*point) > 0);
    let seen: Vec<String> =
        seen.map(|point| format!("{} {}", outcome.seen.count(point), point.name())).collect();
    println!("{seeds} seeds are clean; seen: {}", seen.join(", "));
    true
}

/// Runs seeds until one exposes a planted bug, and returns whether one did.
fn find_mutant(first: u64, seeds: u64, threads: usize, mutant: Mutant) -> bool {
    let name = mutant.name();
    match sweep(first, seeds, threads, Some(mutant)).broken {
        Some(Broken { seed, how }) => {
            let how = how.lines().next().unwrap_or_default();
            println!("{name:<28} found by seed {seed}: {how}");
            println!("{:<28} cargo xtask sim --loud --seed {seed} --mutant {name}", "");
            true
        }
        None => {
            println!("{name:<28} NOT FOUND in {seeds} seeds from {first}");
            false
        }
    }
}

/// A random seed that is short enough to type.
fn fresh_seed() -> u64 {
    RandomState::new().build_hasher().finish() >> 24
}
