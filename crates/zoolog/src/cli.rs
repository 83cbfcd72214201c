//! The command line: what can be asked for, and the texts of `--help`.
//!
//! Invariant: nothing here reads a file or knows a key; a wrong use ends with exit code 2 before anything is touched.
use crate::config::parse_address;
use clap::{Arg, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use commands::Verb;
pub(crate) use commands::parse_setting as parse_override;
use net::Address;
use std::path::PathBuf;

const ABOUT: &str = "A ZooKeeper server and a Kafka broker in one process, each built on the other";

// The help is wrapped to the terminal, so a paragraph is one line here; what is indented fits into 80 columns.
const AFTER_HELP: &str = "\
Without a command, a node starts with defaults: ports 2181 and 9092 for this machine, data in ./zoolog-data. A terminal is asked \
first, unless that folder is there.

Exit codes: 0 done, 1 failed or unwell, 2 wrong command line, 3 not there.";

const SERVE_HELP: &str = "\
Starts a node.

Configuration files are Java property files, with the keys that ZooKeeper's zoo.cfg and Kafka's server.properties have. Both \
are optional and may come in any order; one file may also hold the keys of both. Of a key that occurs several times the last \
one counts; --override comes after all files.";

const SERVE_AFTER_HELP: &str = "\
The keys are those of the ZooKeeper Administrator's Guide and of Kafka's \"Broker Configs\". A system property zookeeper.X of a \
ZooKeeper is the key X or zookeeper.X here. `zoolog config check` tries files out, and `zoolog config show --all` shows what a \
running node has. Without any file or key, both ports are open to this machine alone.

Keys that decide where things are:
  clientPort, clientPortAddress
      where ZooKeeper clients connect (2181 on every address); port 0 takes a
      free one, and clientPort= closes the door: the node is a Kafka alone
  listeners
      where Kafka clients connect (PLAINTEXT://:9092); port 0 takes a free
      one, and listeners= closes the door: the node is a ZooKeeper alone
  advertised.listeners
      what Kafka clients are told to connect to. Without it: the host of
      listeners, or this machine's name if that is every address, or
      localhost if listeners is not set either
  log.dirs
      the folders of partitions (dataDir, or ./zoolog-data)
  dataDir
      the folder of the znode log (metadata.log.dir, or the first of
      log.dirs); the file myid in it is this node's number, as node.id is
  dataLogDir
      the folder of the znode log, if it should be apart from dataDir

Several nodes make a cluster in any of three ways; nothing is formatted:
  server.N=host:port:port
      the voters, as in every zoo.cfg; the nodes reach each other at the first
      port, which can be that of a Kafka listener; the second one is not used
  controller.quorum.voters=1@host:port,2@host:port,3@host:port
      the same in Kafka's words
  --join
      a node of a cluster that runs already; this one follows it without a
      vote, until `zoolog node add` gives it one

Exit codes: 0 after a clean stop (SIGTERM, SIGINT), 1 if the node could not start or had to stop, 2 for a wrong command line.

Examples:
  zoolog serve zoo.cfg server.properties --override log.dirs=/var/lib/zoolog
  zoolog serve --join kafka1:9092,kafka2:9092 --override node.id=4";

const DEV_HELP: &str = "\
Starts a cluster of several nodes on this machine, for trying it out.

Each node is a process of its own with its own folder and its own ports, which count up from those given. Its configuration is \
a file beside its folder, so that one node can be stopped and started again by itself. Ctrl-C stops all.";

const RECOVER_HELP: &str = "\
Makes a new quorum of one node's data, when a majority of the voters has lost theirs for good.

Stop this node and keep the others stopped. The command shows what the data is and what may be lost, and asks before it changes \
anything. Then start this node, and after it the others, with their old folders or with empty ones: they join it.

It takes the files and overrides that the node is started with, because they say where the data is and which node this is.";

/// The most nodes that `dev` starts.
const NODES_MAX: i64 = 9;
/// The highest port that leaves room for those of the other nodes.
const FIRST_PORT_MAX: i64 = 65_535 - NODES_MAX;

/// What the user asked for.
#[derive(Debug, Parser)]
#[command(name = "zoolog", version, about = ABOUT, after_help = AFTER_HELP, max_term_width = 100)]
pub(crate) struct Cli {
    /// The command; none is `serve` without arguments.
    #[command(subcommand)]
    command: Option<Command>,

    /// Which diagnostics go to the standard error: error, warn, info, debug, trace, or a list such as info,broker=debug [env: RUST_LOG] [default: info]
    #[arg(long, global = true, value_name = "FILTER")]
    pub(crate) log_level: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts a node
    #[command(long_about = SERVE_HELP, after_help = SERVE_AFTER_HELP)]
    Serve(Serve),
    /// Starts a cluster of several nodes on this machine, for trying it out
    #[command(long_about = DEV_HELP)]
    Dev(Dev),
    #[command(flatten)]
    Ask(Box<Verb>),
    /// Asks topics in SQL, at once or continuously
    Sql(crate::sql::Sql),
    /// Makes a new quorum of one stopped node's data, when the others have lost theirs
    #[command(long_about = RECOVER_HELP)]
    Recover(Recover),
    /// Copies a running Kafka or ZooKeeper for a new node, or rehearses a start on the folders of Apache's servers
    Import(crate::import::Import),
    /// Writes one stopped node's data so that Apache ZooKeeper or Apache Kafka starts on it
    Export(crate::export::Export),
}

/// What to do.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// Be a node.
    Serve(Serve),
    /// Start nodes.
    Dev(Dev),
    /// Ask a running cluster.
    Ask(Box<Verb>),
    /// Ask it in SQL.
    Sql(crate::sql::Sql),
    /// Make a new quorum.
    Recover(Recover),
    /// Move in.
    Import(crate::import::Import),
    /// Move out.
    Export(crate::export::Export),
}

/// The arguments of `serve`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Serve {
    /// Configuration files: a zoo.cfg, a server.properties, or both
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,

    /// Sets one key, whatever the files say
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,

    /// Nodes of a cluster that this one joins, without a vote at first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_node)]
    pub(crate) join: Vec<Address>,

    /// Also reads KAFKA_*, ZOO_* and ZOOKEEPER_*, and uses the folders of the images that have these variables
    #[arg(long)]
    pub(crate) env: bool,

    /// If started as root: gives the folders to this user, and goes on as that one
    #[arg(long, value_name = "UID")]
    pub(crate) run_as: Option<u32>,
}

/// The arguments of `recover`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Recover {
    /// The configuration files that the node is started with
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,

    /// Sets one key, whatever the files say
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,

    /// Doesn't ask
    #[arg(long)]
    pub(crate) yes: bool,
}

/// The arguments of `dev`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Dev {
    /// How many nodes there are
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=NODES_MAX))]
    pub(crate) nodes: u8,

    /// The folder that holds the folders of the nodes
    #[arg(long, value_name = "FOLDER", default_value = "zoolog-data")]
    pub(crate) dir: PathBuf,

    /// Where ZooKeeper clients find the first node; the others follow
    #[arg(long, value_name = "PORT", default_value_t = 2181, value_parser = clap::value_parser!(u16).range(1..=FIRST_PORT_MAX))]
    pub(crate) zookeeper_port: u16,

    /// Where Kafka clients find the first node; the others follow
    #[arg(long, value_name = "PORT", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=FIRST_PORT_MAX))]
    pub(crate) kafka_port: u16,

    /// Sets one key of every node
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(crate) overrides: Vec<(String, String)>,
}

/// The whole command line. Verbs that ask a cluster have no diagnostics, so their help leaves that flag out.
pub(crate) fn definition() -> clap::Command {
    let hidden = Arg::new("log_level").long("log-level").global(true).hide(true);
    let is_verb = |command: &clap::Command| Verb::has_subcommand(command.get_name());
    Cli::command().mut_subcommands(|command| if is_verb(&command) { command.arg(&hidden) } else { command })
}

impl Cli {
    /// What the arguments of this process say; it ends here if they are wrong, or ask for help.
    pub(crate) fn read() -> Cli {
        Cli::from_arg_matches(&definition().get_matches()).unwrap_or_else(|error| error.exit())
    }

    /// What to do; without a command be a node with defaults.
    pub(crate) fn task(self) -> Task {
        match self.command {
            Some(Command::Serve(serve)) => Task::Serve(serve),
            Some(Command::Dev(dev)) => Task::Dev(dev),
            Some(Command::Ask(verb)) => Task::Ask(verb),
            Some(Command::Sql(sql)) => Task::Sql(sql),
            Some(Command::Recover(recover)) => Task::Recover(recover),
            Some(Command::Import(import)) => Task::Import(import),
            Some(Command::Export(export)) => Task::Export(export),
            None => Task::Serve(Serve::default()),
        }
    }
}

fn parse_node(text: &str) -> Result<Address, String> {
    parse_address(text)
        .ok_or_else(|| "it should be in the form host:port, where that node has a Kafka listener".to_owned())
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
    fn a_cluster_for_trying_out_has_three_nodes() {
        let Task::Dev(dev) = Cli::parse_from(["zoolog", "dev"]).task() else { panic!("it is dev") };
        assert_eq!((dev.nodes, dev.zookeeper_port, dev.kafka_port), (3, 2181, 9092));
        for wrong in [["--nodes", "0"], ["--nodes", "10"], ["--kafka-port", "65535"]] {
            assert!(Cli::try_parse_from(["zoolog", "dev"].iter().chain(&wrong)).is_err(), "{wrong:?}");
        }
    }
}
