//! `zoolog export`: writes one stopped node's data so that Apache's servers can start on it.
//!
//! Invariant: the node can be restarted afterwards, with all its data.
use crate::cli::parse_override;
use crate::import::print;
use crate::membership::LocalMembership;
use crate::{configured, fail};
use base::World;
use clap::{ArgGroup, Args};
use config::{NodeConfig, wiring};
use ensemble::{MemberList, Members};
use std::path::PathBuf;
use std::process::ExitCode;

const HELP: &str = "\
Exports a stopped node's data in the format of Apache ZooKeeper or Apache Kafka.

Pass the configuration files and overrides that the node runs with. They determine the data directory \
and the node ID. The node's own data remains usable. In a cluster, stop all nodes and run the command \
on each.

Example:
  zoolog export zoo.cfg --to-zookeeper /var/lib/zookeeper-new";

const OTHER_CONTROLLERS: &str = "\
process.roles lacks controller, and only Kafka's controllers read the exported metadata. Format each controller's directory again, with \
the same cluster ID, and replace its bootstrap.checkpoint with that of the export with the highest zxid. On their old or on empty \
directories, the controllers lack topics and reuse producer IDs";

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
        Ok(config) => {
            write(world, config, export).map_or_else(|reason| fail(&reason), |()| ExitCode::SUCCESS)
        }
        Err(code) => code,
    }
}

fn write(world: World, config: NodeConfig, export: &Export) -> Result<(), String> {
    let (membership, configured) = (LocalMembership::of(&config), config.cluster.members.clone());
    let data = node::Export::open(world, &wiring::settings(config)).map_err(|error| error.to_string())?;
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
        if data.needs_other_controllers() {
            eprintln!("zoolog: warning: {OTHER_CONTROLLERS}");
        }
    }
    if let Some(list) = data.members() {
        export_members(list, &configured, membership, export);
    }
    Ok(())
}

/// Apache's servers read the members from configuration files. Updates those, or prints what they must contain.
fn export_members(list: &MemberList, configured: &Members, local: Option<LocalMembership>, export: &Export) {
    let voters = list.members.voters();
    let is_standalone = configured.is_empty() && voters.len() == 1;
    if export.to_kafka.is_some() && !is_standalone {
        let voters: Vec<String> =
            list.advertised.iter().map(|(id, address)| format!("{id}@{address}")).collect();
        println!("voters, for controller.quorum.voters\n  {}", voters.join(","));
    }
    if export.to_zookeeper.is_none() || is_standalone {
        return;
    }
    match local.map(|local| local.store(list)) {
        Some(Ok(file)) => return println!("members\n  in {}, which dynamicConfigFile names", file.display()),
        Some(Err(error)) => eprintln!("zoolog: cannot write the dynamic configuration: {error}"),
        None if configured.voters() == voters => return,
        None => {}
    }
    print!(
        "before you start Apache ZooKeeper, replace the server.N entries of zoo.cfg with these:\n{}",
        list.members
    );
}
