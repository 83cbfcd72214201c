//! The command-line definition and the `--help` texts.
//!
//! Invariant: nothing here reads a file or knows a configuration key. A usage error exits with code 2 before anything is changed.
use clap::{Arg, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use commands::ClientCommand;
pub(crate) use commands::parse_setting as parse_override;
use net::Address;
use net::parse_address;
use std::path::PathBuf;

const ABOUT: &str = "A ZooKeeper server and a Kafka broker in one process, each built on the other";

// The help is wrapped to the terminal, so each paragraph is one line here. Indented lines fit in 80 columns.
const AFTER_HELP: &str = "\
Without a command, a node starts with defaults: ports 2181 and 9092 on localhost, data in \
./zoolog-data. In a terminal, it prompts first unless that directory exists.

Exit codes: 0 success, 1 failed or unhealthy, 2 usage error, 3 not found.";

const SERVE_HELP: &str = "\
Starts a node.

Configuration files are Java properties files with the keys of ZooKeeper's zoo.cfg and Kafka's \
server.properties. Both are optional and can be given in any order or combined into one file. If a key \
is set more than once, the last value is used. --override takes precedence over all files.";

const SERVE_AFTER_HELP: &str = "\
The keys are those of the ZooKeeper Administrator's Guide and of Kafka's \"Broker Configs\". Set a \
ZooKeeper system property zookeeper.X as the key X or zookeeper.X. `zoolog config check` validates \
files, and `zoolog config show --all` shows a running node's configuration. A port binds to localhost \
unless the configuration names it.

Addresses and directories:
  clientPort, clientPortAddress
      the ZooKeeper listener (localhost:2181); port 0 selects a free
      port, and clientPort= disables it, so the node serves only Kafka
  listeners
      the Kafka listeners (PLAINTEXT://localhost:9092); port 0 selects a free
      port, and listeners= disables them, so the node serves only ZooKeeper
  advertised.listeners
      the addresses advertised to Kafka clients. Defaults to the host in
      listeners, to the host name for a wildcard address, and to localhost
      if listeners is not set
  log.dirs
      the partition directories (dataDir, or ./zoolog-data)
  dataDir
      the directory of the znode log (metadata.log.dir, or the first of
      log.dirs); its myid file sets the node ID, like node.id
  dataLogDir
      a separate directory for the znode log

There are three ways to form a cluster; none requires formatting storage:
  server.N=host:port:port
      the voters, as in zoo.cfg; peers connect to the first port, which can
      be that of a Kafka listener; the second port is not used
  controller.quorum.voters=1@host:port,2@host:port,3@host:port
      the voters, in Kafka's syntax
  --join
      the address of a node in a running cluster; this node joins as an
      observer until `zoolog node add` promotes it to a voter

Exit codes: 0 after a clean shutdown (SIGTERM, SIGINT), 1 after a startup failure or fatal error, 2 for \
a usage error.

Examples:
  zoolog serve zoo.cfg server.properties --override log.dirs=/var/lib/zoolog
  zoolog serve --join kafka1:9092 --override node.id=4 --override listeners=PLAINTEXT://:9092";

const DEV_HELP: &str = "\
Starts a local cluster for development or for a test.

Each node is a separate process with its own data directory and ports, numbered consecutively from the \
given ports. Its configuration file is next to its directory, so that you can restart nodes \
individually. Ctrl-C stops all nodes.

With --temporary, the cluster is for a test. It removes its data when it gets a signal, when its parent \
process ends, and when the pipe on its standard input is closed. Commands on that pipe cause failures:
  {\"command\":\"kill\",\"node\":1}       also restart, freeze and thaw
  {\"command\":\"move-leader\",\"topic\":\"orders\",\"partition\":0}
  {\"command\":\"expire-session\",\"session\":\"0x1a2b\"}
  {\"command\":\"fail\",\"api\":\"Produce\",\"error\":\"NOT_ENOUGH_REPLICAS\"}
  {\"command\":\"delay\",\"api\":\"Fetch\",\"ms\":500,\"count\":3}";

const RECOVER_HELP: &str = "\
Rebuilds the quorum from one node's data after a majority of the voters have permanently lost theirs.

Stop all nodes first. The command describes this node's data and the possible loss, and prompts for \
confirmation. Then start this node, followed by the others, which rejoin with their existing or empty \
data directories.

Pass the configuration files and overrides that the node runs with. They determine the data directory \
and the node ID.";

/// The maximum number of nodes that `dev` starts.
const NODES_MAX: i64 = 9;
/// The highest first port that leaves room for the other nodes' ports.
const FIRST_PORT_MAX: i64 = 65_535 - NODES_MAX;

/// What the user asked for.
#[derive(Debug, Parser)]
#[command(name = "zoolog", version, about = ABOUT, after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Cli {
    /// The command; none is `serve` without arguments.
    #[command(subcommand)]
    command: Option<Command>,

    /// The log level for stderr: error, warn, info, debug, trace, or a list such as info,broker=debug [env: RUST_LOG] [default: info]
    #[arg(long, global = true, value_name = "FILTER")]
    pub(crate) log_level: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts a node
    #[command(long_about = SERVE_HELP, after_help = SERVE_AFTER_HELP)]
    Serve(Serve),
    /// Starts a local cluster for development or for a test
    #[command(long_about = DEV_HELP)]
    Dev(Dev),
    /// Writes the configuration, certificates and profile of a secured cluster
    #[command(long_about = crate::init::HELP, after_help = crate::init::EXAMPLES)]
    Init(crate::init::Init),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Runs one-time or continuous SQL queries on topics
    Sql(crate::sql::Sql),
    /// Rebuilds the quorum from one stopped node after the others have lost their data
    #[command(long_about = RECOVER_HELP)]
    Recover(Recover),
    /// Imports a running Kafka or ZooKeeper cluster, or checks an in-place migration
    Import(crate::import::Import),
    /// Exports a stopped node's data for Apache ZooKeeper or Apache Kafka
    Export(crate::export::Export),
    /// Stops an old Apache ZooKeeper server from starting again, during a move to new hosts
    Fence(crate::fence::FenceArgs),
    /// Returns a stopped node to Apache ZooKeeper during a rolling migration
    Revert(crate::revert::Revert),
}

/// The task to run.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// Run a node.
    Serve(Serve),
    /// Start a local cluster.
    Dev(Dev),
    /// Write the files of a secured cluster.
    Init(crate::init::Init),
    /// Query a running cluster.
    Client(Box<ClientCommand>),
    /// Query it with SQL.
    Sql(crate::sql::Sql),
    /// Force a new quorum.
    Recover(Recover),
    /// Import from Apache's servers.
    Import(crate::import::Import),
    /// Export for Apache's servers.
    Export(crate::export::Export),
    /// Fence an old server.
    Fence(crate::fence::FenceArgs),
    /// Return to Apache ZooKeeper in place.
    Revert(crate::revert::Revert),
}

/// The arguments of `serve`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Serve {
    /// Configuration files: a zoo.cfg, a server.properties, or both
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,

    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,

    /// Joins the cluster at these addresses as an observer
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_node)]
    pub(crate) join: Vec<Address>,

    #[command(flatten)]
    pub(crate) migration: crate::before_start::MigrationOptions,

    #[command(flatten)]
    pub(crate) apply: crate::startup_file::ApplyOptions,

    /// Also reads KAFKA_*, ZOO_* and ZOOKEEPER_* variables, and uses the directories of the corresponding images
    #[arg(long)]
    pub(crate) env: bool,

    /// If started as root, makes this user the owner of the data directories and switches to it
    #[arg(long, value_name = "UID")]
    pub(crate) run_as: Option<u32>,

    /// The format of the log on stderr
    #[arg(long, value_name = "FORMAT", env = "ZOOLOG_LOG_FORMAT", value_enum, default_value_t)]
    pub(crate) log_format: crate::diagnostics::LogFormat,

    /// Whether the data is meant to be in a temporary directory.
    #[arg(skip)]
    pub(crate) is_temporary: bool,
}

/// The arguments of `recover`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Recover {
    /// The configuration files that the node is started with
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,

    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,

    /// The data directories were restored from a backup; begins a new timeline even on an only voter
    #[arg(long)]
    pub(crate) restored: bool,

    /// Puts the zxids this far ahead of the clock, to pass those of a recent failover; begins a new timeline even on an only voter
    #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u16).range(1..=1_440))]
    pub(crate) zxid_lead_minutes: Option<u16>,

    /// Skips the confirmation prompt
    #[arg(long)]
    pub(crate) yes: bool,
}

/// The arguments of `dev`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Dev {
    /// Starts a cluster for a test: one node by default, free ports, no fsync, and no data afterwards
    #[arg(long, conflicts_with_all = ["dir", "zookeeper_port", "kafka_port"])]
    pub(crate) temporary: bool,

    /// How --temporary prints its addresses
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t, requires = "temporary")]
    pub(crate) output: DevOutput,

    /// Applies this file of `zoolog apply`, with its sample records, before --temporary is ready
    #[arg(long, value_name = "FILE", requires = "temporary")]
    pub(crate) apply: Option<PathBuf>,

    /// Runs one node of a temporary cluster.
    #[arg(long, hide = true)]
    pub(crate) temporary_node: Option<PathBuf>,

    /// The number of nodes
    #[arg(long, default_value_t = 3, default_value_if("temporary", "true", "1"), value_parser = clap::value_parser!(u8).range(1..=NODES_MAX))]
    pub(crate) nodes: u8,

    /// The parent of the nodes' data directories
    #[arg(long, value_name = "DIR", default_value = "zoolog-data")]
    pub(crate) dir: PathBuf,

    /// The first node's ZooKeeper port; other nodes use consecutive ports
    #[arg(long, value_name = "PORT", default_value_t = 2181, value_parser = clap::value_parser!(u16).range(1..=FIRST_PORT_MAX))]
    pub(crate) zookeeper_port: u16,

    /// The first node's Kafka port; other nodes use consecutive ports
    #[arg(long, value_name = "PORT", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=FIRST_PORT_MAX))]
    pub(crate) kafka_port: u16,

    /// Does not start the schema registry, whose first port is 8081
    #[arg(long)]
    pub(crate) no_schema_registry: bool,

    /// Sets a key on every node
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub(crate) enum DevOutput {
    #[default]
    Text,
    Json,
}

/// The complete definition. Client subcommands do not log, so their help omits `--log-level`.
pub(crate) fn definition() -> clap::Command {
    let hidden = Arg::new("log_level").long("log-level").global(true).hide(true);
    let is_verb = |command: &clap::Command| ClientCommand::has_subcommand(command.get_name());
    let hide = |command: clap::Command| if is_verb(&command) { command.arg(&hidden) } else { command };
    crate::help::with_headings(Cli::command().mut_subcommands(hide))
}

impl Cli {
    /// Parses the process's arguments. Exits on a usage error or after printing help.
    pub(crate) fn read() -> Cli {
        let (mut words, definition) = (std::env::args_os(), definition());
        let words = words.next().into_iter().chain(commands::normalize(words.collect(), &definition));
        Cli::from_arg_matches(&definition.get_matches_from(words)).unwrap_or_else(|error| error.exit())
    }

    /// The task to run. Without a subcommand, that is a node with default settings.
    pub(crate) fn task(self) -> Task {
        match self.command {
            Some(Command::Serve(serve)) => Task::Serve(serve),
            Some(Command::Dev(dev)) => Task::Dev(dev),
            Some(Command::Init(init)) => Task::Init(init),
            Some(Command::Client(verb)) => Task::Client(verb),
            Some(Command::Sql(sql)) => Task::Sql(sql),
            Some(Command::Recover(recover)) => Task::Recover(recover),
            Some(Command::Import(import)) => Task::Import(import),
            Some(Command::Export(export)) => Task::Export(export),
            Some(Command::Fence(fence)) => Task::Fence(fence),
            Some(Command::Revert(revert)) => Task::Revert(revert),
            None => Task::Serve(Serve::default()),
        }
    }
}

fn parse_node(text: &str) -> Result<Address, String> {
    parse_address(text).ok_or_else(|| "expected the host:port of a node's Kafka listener".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        definition().debug_assert();
    }

    #[test]
    fn no_command_is_a_node_with_defaults() {
        let Task::Serve(serve) = Cli::parse_from(["zoolog"]).task() else { panic!("it serves") };
        assert!(serve.files.is_empty() && serve.overrides.is_empty() && serve.join.is_empty());
    }

    #[test]
    fn nodes_to_join_are_a_list() {
        let task = Cli::parse_from(["zoolog", "serve", "--join", "a:1,[::1]:2", "--join", "b:3"]).task();
        let Task::Serve(serve) = task else { panic!("it serves") };
        let joined: Vec<String> = serve.join.iter().map(ToString::to_string).collect();
        assert_eq!(joined, ["a:1", "[::1]:2", "b:3"]);
        assert!(Cli::try_parse_from(["zoolog", "serve", "--join", "a"]).is_err());
    }

    #[test]
    fn a_dev_cluster_has_three_nodes() {
        let Task::Dev(dev) = Cli::parse_from(["zoolog", "dev"]).task() else { panic!("it is dev") };
        assert_eq!((dev.nodes, dev.zookeeper_port, dev.kafka_port), (3, 2181, 9092));
        for wrong in [["--nodes", "0"], ["--nodes", "10"], ["--kafka-port", "65535"]] {
            assert!(Cli::try_parse_from(["zoolog", "dev"].iter().chain(&wrong)).is_err(), "{wrong:?}");
        }
    }
}
