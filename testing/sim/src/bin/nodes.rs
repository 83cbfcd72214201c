//! The check `cargo xtask sim --nodes`: simulates whole nodes, one seed after another. Prints the first seed and, for a seed that
//! violates an invariant, what happened and the command that replays it. With injected bugs the expectation is reversed: each
//! must be caught. `--generate` and `--replay` run generated steps instead of the scripted scenarios.
//!
//! Every seed runs in its own process, because hash table order depends on random keys and runtime scheduling on process-wide
//! counters. This binary replaces the operating system's randomness (see [`getrandom`]), so that a seed is deterministic.
#![allow(unsafe_code, reason = "replaces getrandom of the C library")]
use clap::{Parser, ValueEnum};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sim::nodes::generator::campaign::{self, Campaign};
use sim::nodes::generator::{self, Check, Source, StepList, Variations};
use sim::nodes::marks::Coverage;
use sim::nodes::{Mutant, Options, Scenario, SelectedBit, StageCost, panics, run, tour};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::panic::UnwindSafe;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The default number of seeds for each injected bug.
const MUTANT_SEEDS: u64 = 10_000;
/// The stack of the thread that runs a generated seed. Unoptimized futures are large.
const STACK_BYTES: usize = 64 << 20;
/// Begins the last line of a scripted seed's output, which has the coverage marks that it has reached.
const MARKS: &str = "marks:";

/// The command line.
#[derive(Parser)]
#[command(name = "cargo xtask sim --nodes", about = "Run whole nodes under faults, in virtual worlds")]
struct Arguments {
    /// How many seeds; by default 1, or 10,000 for each injected bug
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed; random by default
    #[arg(long)]
    seed: Option<u64>,
    /// How many nodes there are; by default derived from the seed
    #[arg(long)]
    count: Option<usize>,
    /// Whether the nodes have a broker; by default derived from the seed
    #[arg(long)]
    brokers: Option<bool>,
    /// Whether the topic is tiered; by default derived from the scenario or the seed
    #[arg(long)]
    tiered: Option<bool>,
    /// The kind of run; by default derived from the seed
    #[arg(long)]
    scenario: Option<Scenario>,
    /// Flip only this bit instead of random ones; a further one flips when the node has left the voters
    #[arg(long, value_name = "FILE:BYTE:BIT", conflicts_with_all = ["generate", "replay", "tour"])]
    flip: Vec<SelectedBit>,
    /// Plant this bug, and demand that it is caught
    #[arg(long, value_parser = mutant)]
    mutant: Option<Mutant>,
    /// Plant every bug in turn, and demand that each is caught
    #[arg(long)]
    mutants: bool,
    /// No faults, but a loss, a rolling restart and a rebalance of so many nodes; prints what each costs
    #[arg(long, value_name = "NODES", conflicts_with_all = ["seeds", "count", "brokers", "mutant", "mutants"])]
    tour: Option<usize>,
    /// How many seeds run at a time; by default the number of CPUs
    #[arg(long)]
    jobs: Option<usize>,
    /// Print every event of the run; for one seed
    #[arg(long)]
    loud: bool,
    /// Draw the features and steps of each seed, instead of running a scripted scenario
    #[arg(long, conflicts_with_all = ["count", "brokers", "tiered", "scenario", "mutants", "tour"])]
    generate: bool,
    /// Run the steps in these files, or in the `.steps` files of these directories
    #[arg(long, value_name = "FILE", num_args = 1..)]
    replay: Vec<PathBuf>,
    /// Run generated seeds until they have used this much CPU time
    #[arg(long, requires = "generate")]
    cpu_minutes: Option<f64>,
    /// Run only the generated seeds whose setup has these words, such as nodes=3,bucket or two-clusters,compacted
    #[arg(long, requires = "generate", value_name = "WORDS", value_delimiter = ',')]
    with: Vec<String>,
    /// Derive the steps of each seed from the `.steps` files of this directory, instead of drawing them
    #[arg(long, requires = "generate", conflicts_with = "with", value_name = "DIRECTORY")]
    vary: Option<PathBuf>,
    /// Look only for this kind of violation in generated steps
    #[arg(long)]
    check: Option<Check>,
    /// Reduce failing steps to a short list
    #[arg(long)]
    shrink: bool,
    /// List the coverage marks that no seed or step list has reached
    #[arg(long)]
    marks: bool,
    /// Run the seed in this very process
    #[arg(long, hide = true)]
    here: bool,
}

fn mutant(name: &str) -> Result<Mutant, String> {
    let names: Vec<&str> = Mutant::ALL.into_iter().map(Mutant::name).collect();
    Mutant::of_name(name).ok_or_else(|| format!("there are {}", names.join(", ")))
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(nodes) = arguments.tour {
        return run_tour(&arguments, nodes);
    }
    if arguments.generate || !arguments.replay.is_empty() {
        return match run_generated(&arguments) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        };
    }
    if arguments.here {
        return run_here(&arguments);
    }
    let first = arguments.seed.unwrap_or_else(fresh_seed);
    println!("seeds from {first}");
    let outcome = match (arguments.mutants, arguments.mutant) {
        (true, _) => Mutant::ALL.into_iter().map(|mutant| find_mutant(&arguments, first, mutant)).collect(),
        (false, Some(mutant)) => find_mutant(&arguments, first, mutant).map(|caught| vec![caught]),
        (false, None) => sweep(&arguments, first).map(|clean| vec![clean]),
    };
    match outcome {
        Ok(good) if good.iter().all(|good| *good) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("a seed cannot be run: {error}");
            ExitCode::FAILURE
        }
    }
}

fn jobs(arguments: &Arguments) -> usize {
    arguments.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
}

/// The list in a file, or those of a directory.
fn read_lists(path: &Path) -> io::Result<Vec<StepList>> {
    if !path.is_dir() {
        let list = std::fs::read_to_string(path).and_then(|text| text.parse().map_err(io::Error::other));
        return Ok(vec![list.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?]);
    }
    let mut files =
        std::fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|it| it == "steps"));
    files.sort();
    Ok(files.iter().map(|file| read_lists(file)).collect::<io::Result<Vec<_>>>()?.concat())
}

fn read_variations(path: &Path) -> io::Result<Variations> {
    let variations = Variations::new(read_lists(path)?);
    variations.ok_or_else(|| io::Error::other(format!("{} has no list that can be varied", path.display())))
}

/// Runs generated seeds or step lists. Returns whether they passed, or with an injected bug, whether that was caught.
fn run_generated(arguments: &Arguments) -> io::Result<bool> {
    let options = generator::Options {
        mutant: arguments.mutant,
        loud: arguments.loud,
        until: arguments.check,
        fails_fast: arguments.mutant.is_some() && arguments.check.is_none(),
    };
    let lists =
        arguments.replay.iter().map(|path| read_lists(path)).collect::<io::Result<Vec<_>>>()?.concat();
    if arguments.here {
        limit_cpu_time()?;
        let list = lists.into_iter().next();
        let seed = list.as_ref().map_or(arguments.seed.unwrap_or_default(), StepList::seed);
        let source = list.map_or(Source::Seed(seed), Source::List);
        // A new thread gets its hash keys from the seed, whatever this one has parsed.
        let simulate = move || with_seed(seed, move || Ok(generator::run(source, options)));
        let ended = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(simulate)?.join();
        campaign::print_for_parent(&ended.expect("panics are caught").map_err(io::Error::other)?);
        return Ok(true);
    }
    let Arguments { cpu_minutes, shrink: shrinks, marks: lists_marks, .. } = *arguments;
    let campaign = Campaign {
        options,
        jobs: jobs(arguments),
        cpu_minutes,
        features: arguments.with.clone(),
        variations: arguments.vary.as_deref().map(read_variations).transpose()?,
        shrinks,
        lists_marks,
    };
    let has_passed = if arguments.replay.is_empty() {
        let first = arguments.seed.unwrap_or_else(fresh_seed);
        let seeds =
            arguments.seeds.or(cpu_minutes.map(|_| u64::MAX)).or(options.mutant.map(|_| MUTANT_SEEDS));
        println!("# seeds from {first}");
        campaign.run_seeds(first, seeds.unwrap_or(1))?
    } else {
        campaign.replay(&lists)?
    };
    Ok(has_passed == options.mutant.is_none())
}

/// Runs all seeds. Returns whether all passed.
fn sweep(arguments: &Arguments, first: u64) -> io::Result<bool> {
    let seeds = arguments.seeds.unwrap_or(1);
    let mut failed = 0;
    each_seed(arguments, first, seeds, None, |seed, end| {
        match end {
            End::Clean(report) if seeds == 1 => print!("{report}"),
            End::Clean(_) => {}
            End::Broken(report) => {
                failed += 1;
                println!("{report}\nseed {seed} failed; replay: {}\n", replay(arguments, seed, None));
            }
        }
        true
    })?;
    println!("{seeds} seeds, {failed} failed");
    Ok(failed == 0)
}

/// Runs seeds until one detects an injected bug. Returns whether one did.
fn find_mutant(arguments: &Arguments, first: u64, mutant: Mutant) -> io::Result<bool> {
    let seeds = arguments.seeds.unwrap_or(MUTANT_SEEDS);
    let mut caught = false;
    each_seed(arguments, first, seeds, Some(mutant), |seed, end| {
        match end {
            End::Clean(report) if arguments.loud => print!("{report}"),
            End::Clean(_) => {}
            End::Broken(report) => {
                caught = true;
                let replay = replay(arguments, seed, Some(mutant));
                let count = seed.wrapping_sub(first) + 1;
                println!("{} caught at seed {count}: {}\n    {replay}", mutant.name(), report.trim_end());
            }
        }
        !caught
    })?;
    if !caught {
        println!("{} was not caught within {seeds} seeds", mutant.name());
    }
    Ok(caught)
}

/// The outcome of a seed, with its output.
enum End {
    Clean(String),
    Broken(String),
}

/// Runs seeds in parallel and passes their outcomes to `take` in order, until it stops the run.
fn each_seed(
    arguments: &Arguments,
    first: u64,
    seeds: u64,
    mutant: Option<Mutant>,
    mut take: impl FnMut(u64, End) -> bool,
) -> io::Result<()> {
    let (jobs, mut coverage) = (jobs(arguments), Coverage::default());
    let mut running: VecDeque<(u64, Child)> = VecDeque::new();
    let mut next = 0;
    let mut wants_more = true;
    while (wants_more && next < seeds) || !running.is_empty() {
        while wants_more && next < seeds && running.len() < jobs.max(1) {
            let seed = first.wrapping_add(next);
            running.push_back((seed, start(arguments, seed, mutant)?));
            next += 1;
        }
        let Some((seed, child)) = running.pop_front() else { break };
        let output = child.wait_with_output()?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let (report, marks) =
            stdout.rsplit_once(MARKS).filter(|_| output.status.success()).unwrap_or((&stdout, ""));
        coverage.add(marks.split_whitespace());
        let report = report.to_owned();
        if wants_more {
            let end = match output.status.success() {
                true => End::Clean(report),
                false => End::Broken(report + &String::from_utf8_lossy(&output.stderr)),
            };
            wants_more = take(seed, end);
        }
    }
    if arguments.marks {
        print!("{}", coverage.report()?);
    }
    Ok(())
}

fn start(arguments: &Arguments, seed: u64, mutant: Option<Mutant>) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--here").args(words(arguments, seed, mutant));
    if arguments.loud {
        command.arg("--loud");
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

fn replay(arguments: &Arguments, seed: u64, mutant: Option<Mutant>) -> String {
    format!("cargo xtask sim --nodes --loud --seeds 1 {}", words(arguments, seed, mutant).join(" "))
}

/// The command-line arguments that reproduce a run.
fn words(arguments: &Arguments, seed: u64, mutant: Option<Mutant>) -> Vec<String> {
    let mut words = vec!["--seed".to_owned(), seed.to_string()];
    if let Some(scenario) = arguments.scenario.and_then(|scenario| scenario.to_possible_value()) {
        words.extend(["--scenario".to_owned(), scenario.get_name().to_owned()]);
    }
    if let Some(count) = arguments.count {
        words.extend(["--count".to_owned(), count.to_string()]);
    }
    if let Some(brokers) = arguments.brokers {
        words.extend(["--brokers".to_owned(), brokers.to_string()]);
    }
    if let Some(tiered) = arguments.tiered {
        words.extend(["--tiered".to_owned(), tiered.to_string()]);
    }
    for bit in &arguments.flip {
        words.extend(["--flip".to_owned(), bit.to_string()]);
    }
    if let Some(mutant) = mutant {
        words.extend(["--mutant".to_owned(), mutant.name().to_owned()]);
    }
    words
}

/// Ends this process with `SIGXCPU` if a node loops without yielding. Virtual time then stands still, so no other check can fail.
fn limit_cpu_time() -> io::Result<()> {
    const CPU_SECONDS_MAX: u64 = 300;
    let limit = getrlimit(Resource::Cpu);
    let current = Some(limit.current.map_or(CPU_SECONDS_MAX, |seconds| seconds.min(CPU_SECONDS_MAX)));
    Ok(setrlimit(Resource::Cpu, Rlimit { current, ..limit })?)
}

/// Runs a simulation in this process, with all randomness derived from the seed.
fn with_seed<T>(seed: u64, simulate: impl FnOnce() -> Result<T, String> + UnwindSafe) -> Result<T, String> {
    STREAM.store(seed, Relaxed);
    panics::keep();
    std::panic::catch_unwind(simulate)
        .unwrap_or_else(|_| Err(format!("the simulation panicked: {}", panics::taken().unwrap_or_default())))
}

fn run_here(arguments: &Arguments) -> ExitCode {
    let seed = arguments.seed.unwrap_or_default();
    let options = Options {
        scenario: arguments.scenario,
        nodes: arguments.count,
        brokers: arguments.brokers,
        tiered: arguments.tiered,
        flips: arguments.flip.clone(),
        mutant: arguments.mutant,
        loud: arguments.loud,
    };
    match with_seed(seed, || run(seed, &options)) {
        Ok(clean) => {
            println!(
                "seed {seed}: trace {:016x}, {} events, {} writes",
                clean.trace, clean.events, clean.writes
            );
            println!("{MARKS} {}", Vec::from_iter(base::marks::reached()).join(" "));
            ExitCode::SUCCESS
        }
        Err(broken) => {
            eprintln!("{broken}");
            ExitCode::FAILURE
        }
    }
}

fn run_tour(arguments: &Arguments, nodes: usize) -> ExitCode {
    let seed = arguments.seed.unwrap_or_default();
    match with_seed(seed, || tour(seed, nodes, arguments.loud)) {
        Ok(legs) => {
            for StageCost { name, ms, calls, calls_of_busiest, bytes } in legs {
                println!(
                    "{name}: {ms} ms, {calls} calls, {calls_of_busiest} of them to one node, {} KiB",
                    bytes >> 10
                );
            }
            ExitCode::SUCCESS
        }
        Err(broken) => {
            eprintln!("{broken}");
            ExitCode::FAILURE
        }
    }
}

/// A random seed.
fn fresh_seed() -> u64 {
    let mut bytes = [0; 8];
    let device = std::fs::File::open("/dev/urandom");
    match device.and_then(|mut device| device.read_exact(&mut bytes)) {
        Ok(()) => u64::from_le_bytes(bytes) >> 16,
        Err(_) => u64::from(std::process::id()),
    }
}

/// The state of the generator behind `getrandom`.
static STREAM: AtomicU64 = AtomicU64::new(0);

/// Overrides the C library's function of this name, so that the standard library and all other code get their random keys from
/// here.
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes, as the C library requires.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    for at in 0..length {
        let mut word = STREAM.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        // SAFETY: the caller guarantees that `length` bytes are writable.
        unsafe { buffer.add(at).write((word >> 40) as u8) };
    }
    length as isize
}
