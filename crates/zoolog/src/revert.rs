//! `zoolog revert`: returns one stopped node's directories to Apache ZooKeeper during a rolling migration.
//!
//! Invariant: the command can be interrupted and repeated, and `zoolog serve` undoes it.
use crate::cli::parse_override;
use crate::import::print;
use crate::{configured, fail};
use clap::Args;
use config::wiring;
use std::path::PathBuf;
use std::process::ExitCode;

const HELP: &str = "\
Returns a stopped node's directories to Apache ZooKeeper, until a rolling migration is finalized.

Revert one node at a time, and start Apache ZooKeeper on it with the same configuration. Clients keep \
their sessions. Pass the configuration files and overrides that the node runs with. The files get the owner \
and mode of the directory version-2.

Example:
  zoolog revert zoo.cfg && zkServer.sh start";

/// The arguments of `revert`.
#[derive(Args, Clone, Debug)]
#[command(long_about = HELP)]
pub(crate) struct Revert {
    /// The configuration files that the node is started with
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

/// Runs the command.
pub(crate) async fn run(revert: &Revert) -> ExitCode {
    let world = crate::machine::world();
    let settings = match configured(&world, &revert.files, &revert.overrides, &[]) {
        Ok(config) => wiring::settings(config),
        Err(code) => return code,
    };
    let served = node::served_by_apache(&settings).await;
    match node::directories_of(&settings).revert(&world, &settings.ensemble, served) {
        Ok(report) => {
            print(&report, "reverted", "skipped");
            println!(
                "next step\n  start Apache ZooKeeper on this server; it serves clients once it runs on a majority of the voters"
            );
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error.to_string()),
    }
}
