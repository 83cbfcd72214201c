//! The subcommands that query a running Zoolog or Apache cluster through the client protocols.
//!
//! [`ClientCommand`] lists them, with one file each. `target` has the connection flags, `output` writes
//! tables and JSON, and `failure` has the exit codes.
//!
//! Invariants: only results go to stdout. Colour, progress and prompts appear only at a terminal. Stored data
//! cannot inject terminal escapes. Nothing is deleted without confirmation.
mod acl;
mod arguments;
mod balance;
mod bucket;
mod clients;
mod cluster_file;
mod completions;
mod config;
mod consume;
mod contacted;
mod debug;
mod delete_records;
mod destination;
mod diagnosis;
mod failure;
mod files;
mod group;
mod history;
mod kafka_acl;
mod kafka_znodes;
mod lines;
mod link;
mod link_report;
mod link_verify;
mod lock;
mod lock_watchdog;
mod loss;
mod migration;
mod node;
mod node_state;
mod output;
mod partition;
mod position;
mod profile;
mod progress;
mod promote;
mod quota;
mod read;
mod record_json;
mod record_schemas;
mod replication;
mod schema;
mod setting_effects;
mod shell;
mod snapshot;
mod status;
mod subcommand;
mod target;
mod template;
mod terminal;
mod terminal_form;
mod throttle;
mod time;
mod token;
mod topic;
mod transaction;
mod units;
mod user;
mod voters;
mod watch;
mod write;
mod znodes;
mod zookeeper_servers;
mod zookeeper_settings;

pub use arguments::normalize;
pub use config::{Check, ConfigReport, parse_setting};
pub use contacted::Contacted;
pub use failure::explained;
pub use output::printable;
pub use profile::save_new_profile;
pub use subcommand::ClientCommand;
pub use target::{ClusterConnections, Target};
pub use terminal::{confirms, wants_colour};
pub use time::parse_past as parse_past_time;
pub use units::{mebibytes as parse_mebibytes, seconds as seconds_parser};

use failure::Failure;
use std::process::ExitCode;
use target::Context;

/// The parts that only the binary can provide.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Its command line.
    pub definition: fn() -> clap::Command,
    /// Validates a node's configuration as startup does.
    pub check: fn(&Check) -> ConfigReport,
}

/// Runs a parsed command.
pub fn run(mut verb: ClientCommand, program: Program) -> ExitCode {
    verb.separate_source_flags();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::Failed(format!("the command cannot be started: {error}")));
    let done = runtime.and_then(|runtime| {
        let target = verb.target().cloned().map(Target::resolve).transpose()?;
        let mut context = Context::new(target.unwrap_or_default(), program);
        let done = runtime.block_on(verb.execute(&mut context));
        runtime.block_on(context.close());
        // A thread may still be blocked on a key press or a DNS lookup.
        runtime.shutdown_background();
        done
    });
    done.map_or_else(|failure| ExitCode::from(failure.report()), |()| ExitCode::SUCCESS)
}
