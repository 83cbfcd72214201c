//! The commands of ZooKeeper's AdminServer (`org.apache.zookeeper.server.admin.Commands`): JSON equivalents of the four-letter
//! commands.
//!
//! Unlike four-letter commands, they need no whitelist: the HTTP listener controls access.
mod connections;
mod ensemble;
mod server;
mod watches;

use crate::four_letter::{self, FourLetterCommand};
use crate::frontend::Frontend;
use crate::internal_client::InternalConnector;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The fields of a response.
type Fields = Map<String, Value>;

/// A command's name and aliases.
struct Named {
    name: &'static str,
    short: &'static [&'static str],
    /// Whether it is available while the server is not serving clients.
    always: bool,
}

macro_rules! commands {
    ($($variant:ident = $name:literal $short:tt $always:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Command {
            $($variant,)*
        }

        impl Command {
            const ALL: &'static [Command] = &[$(Command::$variant,)*];

            const fn named(self) -> Named {
                match self {
                    $(Command::$variant => Named { name: $name, short: &$short, always: $always },)*
                }
            }
        }
    };
}

commands! {
    Configuration = "configuration" ["conf", "config"] false;
    ConnectionStatReset = "connection_stat_reset" ["crst"] false;
    Connections = "connections" ["cons"] false;
    Dirs = "dirs" [] false;
    Dump = "dump" [] false;
    Environment = "environment" ["env", "envi"] true;
    GetTraceMask = "get_trace_mask" ["gtmk"] true;
    Hash = "hash" [] false;
    InitialConfiguration = "initial_configuration" ["icfg"] false;
    IsReadOnly = "is_read_only" ["isro"] false;
    LastSnapshot = "last_snapshot" ["lsnp"] false;
    Leader = "leader" ["lead"] false;
    Monitor = "monitor" ["mntr"] false;
    ObserverStatReset = "observer_connection_stat_reset" ["orst"] false;
    Observers = "observers" ["obsr"] false;
    Ruok = "ruok" [] true;
    ServerStats = "server_stats" ["srvr"] false;
    SetTraceMask = "set_trace_mask" ["stmk"] true;
    StatReset = "stat_reset" ["srst"] false;
    Stats = "stats" ["stat"] false;
    SystemProperties = "system_properties" ["sysp"] true;
    VotingView = "voting_view" [] false;
    WatchSummary = "watch_summary" ["wchs"] false;
    Watches = "watches" ["wchc"] false;
    WatchesByPath = "watches_by_path" ["wchp"] false;
    ZabState = "zabstate" [] false;
}

impl Command {
    fn called(name: &str) -> Option<Command> {
        let is_meant = |command: &&Command| {
            let named = command.named();
            named.name == name || named.short.contains(&name)
        };
        Command::ALL.iter().find(is_meant).copied()
    }
}

/// The AdminServer commands of a front end.
#[derive(Clone)]
pub struct Commands {
    frontend: Arc<Frontend>,
}

impl Commands {
    pub(crate) fn new(frontend: Arc<Frontend>) -> Commands {
        Commands { frontend }
    }

    /// The primary names of all commands.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Command::ALL.iter().map(|command| command.named().name)
    }

    /// The connector for in-process clients.
    pub fn internal_connector(&self) -> InternalConnector {
        InternalConnector::new(self.frontend.clone())
    }

    /// Whether a command, by any of its names, reveals znode paths or client addresses, or changes state.
    pub fn is_private(name: &str) -> bool {
        use Command::{ConnectionStatReset, Connections, Dump, StatReset, Stats, Watches, WatchesByPath};
        let private = [ConnectionStatReset, Connections, Dump, StatReset, Stats, Watches, WatchesByPath];
        Command::called(name).is_some_and(|command| private.contains(&command))
    }

    /// Whether clients are served.
    pub fn is_serving(&self) -> bool {
        self.frontend.is_serving()
    }

    /// The output of `mntr`, regardless of the whitelist.
    pub async fn monitor(&self) -> String {
        four_letter::numbers(&self.frontend).await
    }

    /// Runs a command, by any of its names, with the query string of its URL. Returns `None` if there is no such command.
    pub async fn respond(&self, name: &str, query: &str) -> Option<Value> {
        let command = Command::called(name)?;
        let Named { name, always, .. } = command.named();
        let is_served = always || self.frontend.is_serving() || self.frontend.read_only.is_on();
        let (mut fields, error) = match is_served {
            true => self.fields(command, query).await,
            false => {
                (Fields::new(), Some("This ZooKeeper instance is not currently serving requests".to_owned()))
            }
        };
        fields.insert("command".to_owned(), name.into());
        fields.insert("error".to_owned(), error.into());
        Some(Value::Object(fields))
    }

    async fn fields(&self, command: Command, query: &str) -> (Fields, Option<String>) {
        let frontend = &self.frontend;
        let fields = match command {
            // No statistics are kept for observer connections.
            Command::Ruok | Command::ObserverStatReset => Fields::new(),
            Command::Monitor => server::numbers(frontend).await,
            Command::ServerStats => server::stats(frontend).await,
            Command::Stats => {
                let mut fields = server::stats(frontend).await;
                fields.extend(connections::all(frontend, true));
                fields
            }
            Command::Configuration => server::configuration(frontend),
            Command::InitialConfiguration => {
                of([("initial_configuration", four_letter::configuration(frontend).await.into())])
            }
            Command::LastSnapshot => server::last_snapshot(frontend),
            Command::SetTraceMask => return server::trace_mask(query),
            Command::Dirs => server::dir_sizes(frontend).await,
            Command::Environment => server::environment(frontend),
            // There are no system properties: their equivalents are in the configuration.
            Command::SystemProperties => Fields::new(),
            Command::GetTraceMask => of([("tracemask", four_letter::TRACE_MASK.into())]),
            // The tree keeps no history of digests.
            Command::Hash => of([("digests", json!([]))]),
            Command::IsReadOnly => of([("read_only", frontend.read_only.is_on().into())]),
            Command::StatReset => {
                four_letter::reset(frontend, FourLetterCommand::Srst);
                Fields::new()
            }
            Command::ConnectionStatReset => {
                four_letter::reset(frontend, FourLetterCommand::Crst);
                Fields::new()
            }
            Command::Connections => connections::all(frontend, false),
            Command::Dump => watches::sessions(frontend),
            Command::WatchSummary => watches::summary(frontend),
            Command::Watches => of([("session_id_to_watched_paths", watches::by_session(frontend))]),
            Command::WatchesByPath => of([("path_to_session_ids", watches::by_path(frontend))]),
            Command::Leader => return ensemble::leader(frontend),
            Command::Observers => ensemble::observers(frontend).await,
            Command::VotingView => ensemble::voting_view(frontend),
            Command::ZabState => ensemble::state(frontend).await,
        };
        (fields, None)
    }
}

fn of<const N: usize>(fields: [(&str, Value); N]) -> Fields {
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
