//! `zoolog fence`: the part of a move to new hosts that runs on each old host.
//!
//! Invariant: the command can be interrupted and repeated. After a signal it exits with 0 only if the server is fenced.
use crate::cli::parse_override;
use crate::signals::Signals;
use crate::{configured, fail};
use clap::Args;
use client::Access;
use config::wiring;
use net::Address;
use node::StartError;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// The timeout of a request to the local server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);

const HELP: &str = "\
Stops an old Apache ZooKeeper server from starting again, during a move to new hosts.

Start it on each old host before `zoolog migration promote`, as the user that owns the directories. It \
announces itself to the promotion through the server's client port, or else through the new nodes. When the \
promotion stops the server, it writes the fence and reports the server's last zxid to the new nodes. A server \
that is already stopped is fenced immediately. Press Ctrl-C after the promotion.

Examples:
  zoolog fence zoo.cfg
  zoolog fence zoo.cfg --remove --zk new1:2181,new2:2181,new3:2181";

/// The arguments of `fence`.
#[derive(Args, Clone, Debug)]
#[command(long_about = HELP)]
pub(crate) struct FenceArgs {
    /// The configuration file of the Apache ZooKeeper server
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Sets a key, overriding the file
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,

    /// A ZooKeeper client properties file, if the server requires TLS or SASL and this host cannot reach the new nodes
    #[arg(long, value_name = "FILE", conflicts_with = "remove")]
    command_config: Option<PathBuf>,

    /// Removes the fence after a failed promotion
    #[arg(long, requires = "zk")]
    remove: bool,

    /// The client ports of the new nodes, which must confirm that they were not promoted
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = crate::before_start::parse, requires = "remove")]
    zk: Vec<Address>,
}

/// Runs the command.
pub(crate) async fn run(fence: &FenceArgs, signals: &mut Signals) -> ExitCode {
    let world = crate::machine::world();
    let settings = match configured(&world, std::slice::from_ref(&fence.file), &fence.overrides, &[]) {
        Ok(config) => wiring::settings(config),
        Err(code) => return code,
    };
    let properties = crate::import::client_properties(&world, fence.command_config.as_deref());
    let access = match properties.and_then(|it| Access::for_zookeeper(&it).map_err(|error| error.to_string()))
    {
        Ok(access) => Access { timeout: SERVER_TIMEOUT, ..access },
        Err(reason) => return fail(&reason),
    };
    let result = match fence.remove {
        true => node::unfence_old_server(&world, &settings, &fence.zk).await,
        false => tokio::select! {
            result = node::fence_old_server(&world, &settings, &access) => result.map(drop),
            _ = signals.next() => Ok(()),
        },
    };
    match (result, fence.remove) {
        (Err(StartError::Failed(reason)), _) => return fail(&reason),
        (Err(error), _) => return fail(&error.to_string()),
        (Ok(()), true) => println!("the fence is removed; start the Apache ZooKeeper server"),
        (Ok(()), false) if node::directories_of(&settings).is_fenced(&*world.disk) => {
            println!("the server remains fenced")
        }
        (Ok(()), false) => return fail("interrupted before the server was fenced"),
    }
    ExitCode::SUCCESS
}
