//! The project's own commands, run as `cargo xtask COMMAND`.
//!
//! `test` and `e2e` decide whether a commit is good; CI calls both. `test` needs only Rust and a C compiler.

mod bench;
mod chaos;
mod checks;
mod child;
mod compat;
mod debug;
mod guard;
mod kubernetes;
mod macos;
mod model;
mod package;
mod process;
mod programs;
mod release;
mod schedule;
mod sim;
mod soak;
mod sql;
mod tidy;
mod toolbox;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The command line of `cargo xtask`.
#[derive(Parser)]
#[command(name = "cargo xtask", about = "The project's own commands")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The subcommands.
#[derive(Subcommand)]
enum Command {
    /// Check formatting and lints, and run the Rust tests and the simulators; needs only Rust and a C compiler
    Test(checks::Arguments),
    /// Run real clients, the browser and SQL against the debug server; installs what they need into target/
    E2e(checks::Arguments),
    /// Run the long tests with new seeds, and print a command that reproduces each failure
    Soak(soak::Arguments),
    /// Run the complete SQL suite against release builds
    Sql(sql::Arguments),
    /// Build zoolog and zoolog-sql into target/release
    Build,
    /// Build static binaries and package them: a deb, an rpm, a container image, a Helm chart, a wheel, an npm package and a jar
    Package(package::Arguments),
    /// Run a step of the release workflow
    Release(package::release::Arguments),
    /// Type-check the server for macOS; installs Rust for that target into target/
    Macos,
    /// Check the project's rules for source files and documentation
    Tidy,
    /// Compare the server with Apache ZooKeeper and Apache Kafka, and write bench/results/peers.md and its plots
    Bench {
        /// Write them again from the figures of earlier runs, without measuring
        #[arg(long)]
        report: bool,
        /// Arguments for the measuring program, such as --quick, --list or --only SUBSTRING
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Model-check the consensus core on small clusters, visiting every state within the bounds
    Model {
        /// Arguments for the checker, such as --large, --mutants or --only WORDS; --help lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run randomized fault simulations of the consensus core or of whole nodes
    Sim(sim::Arguments),
    /// Count the instructions of the server's hot paths and compare them with bench/guard/baseline.txt
    Guard(guard::Arguments),
    /// Inject faults into three nodes under client load and validate the client histories
    Chaos {
        /// Arguments for the run, such as --rounds 100, --seed N or --fault NAME; --help lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Build each released commit, and upgrade three nodes from it under load
    Upgrade {
        /// Arguments for pytest, such as -k rolling
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        pytest: Vec<String>,
    },
    /// Run the Helm chart on a local Kubernetes cluster; requires root
    Kubernetes {
        /// Arguments for pytest
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        pytest: Vec<String>,
    },
    /// Measure how time and memory grow with sessions, znodes, groups and partitions, and write bench/results/scale.md
    Scale {
        /// Arguments for the measuring program, such as --only sessions; --help lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure the longest pause in writes of a migration from Apache ZooKeeper, beside a rolling restart of Apache's ensemble
    MigrationPause {
        /// Tree sizes, and --runs N
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure a cluster link beside MirrorMaker 2, the latency of forwarding, and the pause of a promotion
    LinkBench {
        /// --only copying|forwarding|promotion, --records N, --partitions N
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure a test with Zoolog's fixtures and with Kafka's embedded server, and write bench/results/fixtures.md
    FixtureBench {
        /// --runs N, --output FILE; ZOOLOG_BIN selects a binary other than the release build
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run all compatibility suites, or one of them, against the release build
    Compat {
        /// The suite's directory under compat/ [default: all]
        suite: Option<String>,
        /// Arguments for pytest
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        pytest: Vec<String>,
    },
}

/// The root of the checkout: the parent directory of this package.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package is in the checkout").to_path_buf()
}

fn main() -> ExitCode {
    let root = root();
    let outcome = match Arguments::parse().command {
        Command::Test(arguments) => checks::test(&root, &arguments),
        Command::E2e(arguments) => checks::e2e::run(&root, &arguments),
        Command::Soak(arguments) => soak::run(&root, &arguments),
        Command::Build => sql::build_both(&root),
        Command::Sql(arguments) => sql::run(&root, &arguments),
        Command::Package(arguments) => package::run(&root, &arguments),
        Command::Release(arguments) => package::release::run(&root, arguments),
        Command::Macos => macos::run(&root),
        Command::Tidy => tidy::run(&root),
        Command::Bench { report: true, .. } => bench::report(&root),
        Command::Bench { arguments, .. } => bench::peers(&root, &arguments),
        Command::Model { arguments } => model::run(&root, &arguments),
        Command::Sim(arguments) => sim::run(&root, &arguments),
        Command::Guard(arguments) => guard::run(&root, &arguments),
        Command::Chaos { arguments } => chaos::run(&root, &arguments),
        Command::Upgrade { pytest } => upgrade::run(&root, &pytest),
        Command::Kubernetes { pytest } => kubernetes::run(&root, &pytest),
        Command::MigrationPause { arguments } => chaos::migration_pause(&root, &arguments),
        Command::LinkBench { arguments } => chaos::link_bench(&root, &arguments),
        Command::FixtureBench { arguments } => chaos::fixture_bench(&root, &arguments),
        Command::Scale { arguments } => chaos::scale(&root, &arguments),
        Command::Compat { suite: Some(suite), pytest } => compat::run(&root, &suite, &pytest),
        Command::Compat { suite: None, .. } => checks::e2e::run_whole_suites(&root),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
