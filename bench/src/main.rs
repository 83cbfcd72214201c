//! Benchmarks Zoolog against Apache ZooKeeper and Apache Kafka, side by side on one host.
//!
//! `server` starts clusters, `workload` defines a measurement, and `runner` alternates between the two clusters. `store` holds the
//! results, which `report`, `plots` and `summary` publish. `limits` measures the host, and `regression` compares two Zoolog builds.
//! `zk` and `kafka` contain the workloads and their load generators, which share `connection`. `network` adds a delay between the nodes,
//! `security` adds TLS, and `failover` makes a leader fail.
//!
//! Invariant: a wrong response fails a workload, but a missed goal is only reported.
mod command;
mod connection;
mod failover;
mod figures;
mod flame_graph;
mod independent;
mod kafka;
mod launch;
mod limits;
mod machine;
mod network;
mod packet_filter;
mod plots;
mod process;
mod ratios;
mod ready;
mod regression;
mod report;
mod runner;
mod security;
mod server;
mod store;
mod summary;
mod tables;
mod workload;
mod zk;

use anyhow::Result;
use base::{Clock, SystemClock};
use clap::{Parser, Subcommand};

/// The command line.
#[derive(Parser)]
#[command(about = "Measures the server")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The subcommands.
#[derive(Subcommand)]
enum Command {
    /// Compare Zoolog with Apache ZooKeeper and Apache Kafka
    Run(command::Arguments),
    /// Regenerate the goals, plots and summary from the results page
    Report(command::ReportArguments),
}

fn main() -> Result<()> {
    match Arguments::parse().command {
        Command::Run(arguments) => command::run(&arguments),
        Command::Report(arguments) => command::report_again(&arguments),
    }
}

/// Microseconds on the clock.
fn now_us(clock: &SystemClock) -> u64 {
    clock.monotonic_us()
}
