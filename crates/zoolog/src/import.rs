//! `zoolog import`: the rehearsal of a takeover.
//!
//! Invariant: `--check` writes nothing and locks nothing, and ends with 1 exactly if a start would refuse the data.
use crate::fail;
use base::World;
use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;
use takeover::Report;

const HELP: &str = "\
Rehearses moving in from Apache ZooKeeper or Apache Kafka.

Nothing has to be imported: stop the old server, and start `zoolog serve` with its configuration file. --check says beforehand what that would
take over, what not, and how long it would take. It writes nothing, so the old server may run.

Example:
  zoolog import --check /var/lib/zookeeper /var/lib/kafka";

/// The arguments of `import`.
#[derive(Args, Clone, Debug)]
#[command(long_about = HELP)]
pub(crate) struct Import {
    /// The folders of one server: dataDir and dataLogDir, or metadata.log.dir and all of log.dirs
    #[arg(long, value_name = "DIR", num_args = 1.., value_delimiter = ',', required = true)]
    check: Vec<PathBuf>,
}

/// Runs the command.
pub(crate) fn run(import: &Import) -> ExitCode {
    let world = World::system();
    let begun_ms = world.clock.monotonic_ms();
    match takeover::rehearse(&*world.disk, &import.check) {
        Ok(report) => {
            print(&report, "would take over", "would not take");
            // A takeover reads as this did, and writes and loads the result.
            let seconds = (2 * (world.clock.monotonic_ms() - begun_ms)).div_ceil(1_000).max(1);
            println!("that would take about {seconds} s");
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error.to_string()),
    }
}

/// Prints a report under two headings.
pub(crate) fn print(report: &Report, taken: &str, left: &str) {
    for (heading, lines) in [(taken, &report.taken), (left, &report.left)] {
        if !lines.is_empty() {
            println!("{heading}\n  {}", lines.join("\n  "));
        }
    }
}
