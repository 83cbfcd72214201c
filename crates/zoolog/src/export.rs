//! `zoolog export`: writes one stopped node's data so that Apache's servers start on it.
//!
//! Invariant: the node can be started again afterwards, with all that it had.
use crate::cli::parse_override;
use crate::import::print;
use crate::{configured, fail, wiring};
use base::World;
use clap::{ArgGroup, Args};
use std::path::PathBuf;
use std::process::ExitCode;

const HELP: &str = "\
Exports a stopped node's data in the format of Apache ZooKeeper or Apache Kafka.

Pass the configuration files and overrides that the node runs with. They determine the data directory \
and the node ID. The node's own data remains usable. In a cluster, stop all nodes and run the command \
on each.

Example:
  zoolog export zoo.cfg --to-zookeeper /var/lib/zookeeper-new";

/// The arguments of `export`.
#[derive(Args, Clone, Debug)]
#[command(long_about = HELP, group = ArgGroup::new("to").required(true).multiple(true))]
pub(crate) struct Export {
    /// A new directory, written as a dataDir for Apache ZooKeeper
    #[arg(long, value_name = "DIR", group = "to")]
    to_zookeeper: Option<PathBuf>,

    /// A new directory, written as a formatted Apache Kafka log directory with this node's replicas
    #[arg(long, value_name = "DIR", group = "to")]
    to_kafka: Option<PathBuf>,

    /// The configuration files that the node is started with
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

/// Runs the command.
pub(crate) fn run(export: &Export) -> ExitCode {
    let world = crate::machine::world();
    match configured(&world, &export.files, &export.overrides, &[]) {
        Ok(config) => write(world, &wiring::settings(config), export)
            .map_or_else(|reason| fail(&reason), |()| ExitCode::SUCCESS),
        Err(code) => code,
    }
}

fn write(world: World, settings: &node::Settings, export: &Export) -> Result<(), String> {
    let data = node::Export::open(world, settings).map_err(|error| error.to_string())?;
    if let Some(target) = &export.to_zookeeper {
        print(&data.to_zookeeper(target).map_err(|error| error.to_string())?, "wrote", "skipped");
    }
    if let Some(target) = &export.to_kafka {
        let report = data.to_kafka(target).map_err(|error| error.to_string())?;
        print(
            &report.ok_or("this cluster has never had a broker, so there is no Kafka data to export")?,
            "wrote",
            "skipped",
        );
    }
    Ok(())
}
