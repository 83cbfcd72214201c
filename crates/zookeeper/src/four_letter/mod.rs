//! Four-letter commands: the list, the whitelist and the dispatch.
//!
//! A command is the first four bytes of a new connection (docs/compatibility/zookeeper.md, 3.23). The response is plain text,
//! after which the connection closes.
//!
//! Invariant: a command that is not whitelisted reveals only that fact.
mod dump;
mod environment;
mod monitor;
mod server;
pub(crate) mod text;

pub(crate) use dump::sessions_by_watcher;
pub(crate) use environment::{configuration, data_bytes, environment};
pub(crate) use monitor::metrics as numbers;
pub use monitor::open_files;
pub(crate) use server::interest;
pub use text::java_date;

use crate::frontend::Frontend;
use base::{Account, Disk, MemoryBudget, Threshold};
use std::collections::BTreeSet;
use std::sync::Arc;

macro_rules! words {
    ($(#[doc = $about:literal] $variant:ident = $name:literal;)*) => {
        /// A four-letter command (`FourLetterCommands`).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum FourLetterCommand {
            $(#[doc = $about] $variant,)*
        }

        impl FourLetterCommand {
            /// All commands.
            const ALL: &'static [FourLetterCommand] = &[$(FourLetterCommand::$variant,)*];

            /// The command's name.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(FourLetterCommand::$variant => $name,)*
                }
            }

            /// A description of the command's output.
            fn about(self) -> &'static str {
                match self {
                    $(FourLetterCommand::$variant => $about,)*
                }
            }
        }
    };
}

words! {
    /// The configuration.
    Conf = "conf";
    /// Every connection with its statistics.
    Cons = "cons";
    /// Resets the connection statistics.
    Crst = "crst";
    /// Sizes of the data directories.
    Dirs = "dirs";
    /// Sessions, ephemerals and connections.
    Dump = "dump";
    /// The environment of the process.
    Envi = "envi";
    /// The trace mask, which has no effect.
    Gtmk = "gtmk";
    /// Digests of the tree: none.
    Hash = "hash";
    /// How far back the znode history reaches. A Zoolog extension that is always enabled.
    Hist = "hist";
    /// Whether the server is read-only.
    Isro = "isro";
    /// Metrics.
    Mntr = "mntr";
    /// Whether the process is running.
    Ruok = "ruok";
    /// Sets the trace mask, which has no effect.
    Stmk = "stmk";
    /// Resets the server's statistics.
    Srst = "srst";
    /// The server's statistics.
    Srvr = "srvr";
    /// The server's statistics and its connections.
    Stat = "stat";
    /// Watches by session.
    Wchc = "wchc";
    /// Watches by path.
    Wchp = "wchp";
    /// A summary of watches.
    Wchs = "wchs";
}

/// The size of the mask that follows `stmk`.
pub(crate) const TRACE_MASK_BYTES: usize = 8;
/// The mask that `gtmk` returns: CLIENT_REQUEST, SESSION and EVENT_DELIVERY, as in ZooKeeper's `ZooTrace`.
pub(crate) const TRACE_MASK: u64 = 306;

impl FourLetterCommand {
    /// The length of a command.
    pub(crate) const BYTES: usize = 4;

    /// Whether the response lists connections, sessions or watches, and so can be large.
    fn lists_clients(self) -> bool {
        use FourLetterCommand::{Cons, Dump, Stat, Wchc, Wchp};
        matches!(self, Cons | Dump | Stat | Wchc | Wchp)
    }

    /// The command in a connection's first four bytes, if they are one.
    pub(crate) fn of_bytes(bytes: [u8; 4]) -> Option<FourLetterCommand> {
        FourLetterCommand::ALL.iter().copied().find(|word| word.name().as_bytes() == bytes)
    }
}

/// Every four-letter command with its description.
pub fn four_letter_commands() -> impl Iterator<Item = (&'static str, &'static str)> {
    FourLetterCommand::ALL.iter().map(|word| (word.name(), word.about().trim()))
}

/// The allowed commands (`4lw.commands.whitelist`). `srvr` is always allowed because `zkServer.sh` needs it, and `hist` because
/// `zoolog status` does. Without a whitelist `ruok` is allowed too: the probes in the Kubernetes tutorial use it, and its
/// configuration predates the whitelist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Whitelist(BTreeSet<FourLetterCommand>);

impl Default for Whitelist {
    fn default() -> Self {
        Whitelist::parse("ruok")
    }
}

impl Whitelist {
    /// Parses a comma-separated list, in which `*` means all commands. Unknown commands are ignored, as in ZooKeeper.
    pub fn parse(list: &str) -> Whitelist {
        let mut words = BTreeSet::from([FourLetterCommand::Hist, FourLetterCommand::Srvr]);
        for entry in list.split(',').map(str::trim) {
            if entry == "*" {
                words.extend(FourLetterCommand::ALL);
            }
            words.extend(FourLetterCommand::ALL.iter().filter(|word| word.name() == entry));
        }
        Whitelist(words)
    }

    /// Allows a command by name, as `readonlymode.enabled` does for `isro`.
    pub fn allow(&mut self, name: &str) {
        self.0.extend(FourLetterCommand::ALL.iter().filter(|word| word.name() == name));
    }

    /// Whether the command is allowed.
    pub(crate) fn contains(&self, word: FourLetterCommand) -> bool {
        self.0.contains(&word)
    }
}

/// The output of a command. `mask` is the argument of `stmk`.
pub(crate) async fn respond(frontend: &Arc<Frontend>, word: FourLetterCommand, mask: u64) -> String {
    if !frontend.config.four_letter_commands.contains(word) {
        return refusal(word);
    }
    let is_read_only = frontend.read_only.is_on();
    if let Some(text) = without_service(word).filter(|_| !is_read_only && !frontend.is_serving()) {
        return if word == FourLetterCommand::Srvr {
            let mut text = text.to_owned() + &server::migration(frontend);
            // A problem may be the reason why a node with a leader admits no clients.
            if frontend.ensemble.is_serving() {
                server::put_problems(&mut text, frontend);
            }
            text
        } else {
            text.to_owned()
        };
    }
    while word.lists_clients() && frontend.world.memory.is_exhausted(Account::Coordination, Threshold::High) {
        tokio::time::sleep(MemoryBudget::RETRY_INTERVAL).await;
    }
    match word {
        FourLetterCommand::Conf => environment::configuration(frontend).await,
        FourLetterCommand::Cons => server::connections(frontend),
        FourLetterCommand::Crst => server::reset_connections(frontend),
        FourLetterCommand::Dirs => environment::dir_sizes(frontend).await,
        FourLetterCommand::Dump => dump::sessions(frontend),
        FourLetterCommand::Envi => environment(frontend.world.disk.as_ref()),
        FourLetterCommand::Gtmk => TRACE_MASK.to_string(),
        // The tree keeps no history of digests, so the list is empty.
        FourLetterCommand::Hash => String::new(),
        FourLetterCommand::Hist => crate::history_request::status(frontend),
        FourLetterCommand::Isro => String::from(if is_read_only { "ro" } else { "rw" }),
        FourLetterCommand::Mntr => numbers(frontend).await,
        FourLetterCommand::Ruok => String::from("imok"),
        // Accepted for compatibility with scripts. The node's log filter controls tracing.
        FourLetterCommand::Stmk => mask.cast_signed().to_string(),
        FourLetterCommand::Srst => server::reset(frontend),
        FourLetterCommand::Srvr => server::server(frontend).await,
        FourLetterCommand::Stat => server::statistics(frontend).await,
        FourLetterCommand::Wchc => dump::watches_by_session(frontend),
        FourLetterCommand::Wchp => dump::watches_by_path(frontend),
        FourLetterCommand::Wchs => dump::watches_summary(frontend),
    }
}

/// Resets the statistics that `srst` or `crst` covers.
pub(crate) fn reset(frontend: &Frontend, word: FourLetterCommand) {
    let _message = match word {
        FourLetterCommand::Crst => server::reset_connections(frontend),
        _ => server::reset(frontend),
    };
}

/// The output of a command before the server has started.
pub(crate) fn respond_without_server(
    allowed: &Whitelist,
    disk: &dyn Disk,
    word: FourLetterCommand,
) -> String {
    if !allowed.contains(word) {
        return refusal(word);
    }
    match word {
        FourLetterCommand::Envi => environment(disk),
        FourLetterCommand::Ruok => String::from("imok"),
        FourLetterCommand::Gtmk | FourLetterCommand::Stmk => TRACE_MASK.to_string(),
        other => without_service(other).unwrap_or_default().to_owned(),
    }
}

/// The output of a command while the node is not serving clients, if it differs (`AbstractFourLetterCommand`).
fn without_service(word: FourLetterCommand) -> Option<&'static str> {
    match word {
        FourLetterCommand::Envi
        | FourLetterCommand::Gtmk
        | FourLetterCommand::Ruok
        | FourLetterCommand::Stmk => None,
        FourLetterCommand::Isro => Some("null"),
        // Unlike the others this one ends without a line break.
        FourLetterCommand::Hash => Some("This ZooKeeper instance is not currently serving requests"),
        FourLetterCommand::Conf
        | FourLetterCommand::Cons
        | FourLetterCommand::Crst
        | FourLetterCommand::Dirs
        | FourLetterCommand::Dump
        | FourLetterCommand::Hist
        | FourLetterCommand::Mntr
        | FourLetterCommand::Srst
        | FourLetterCommand::Srvr
        | FourLetterCommand::Stat
        | FourLetterCommand::Wchc
        | FourLetterCommand::Wchp
        | FourLetterCommand::Wchs => Some("This ZooKeeper instance is not currently serving requests\n"),
    }
}

fn refusal(word: FourLetterCommand) -> String {
    format!("{} is not executed because it is not in the whitelist.\n", word.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_recognised_by_its_bytes() {
        for word in FourLetterCommand::ALL {
            let bytes = word.name().as_bytes().first_chunk::<4>().copied().expect("words have four letters");
            assert_eq!(FourLetterCommand::of_bytes(bytes), Some(*word));
        }
        assert_eq!(FourLetterCommand::of_bytes(*b"RUOK"), None);
        assert_eq!(FourLetterCommand::of_bytes([0, 0, 0, 45]), None);
    }

    #[test]
    fn a_whitelist_allows_its_entries_and_srvr() {
        let allowed =
            |list: &str| -> Vec<&str> { Whitelist::parse(list).0.iter().map(|word| word.name()).collect() };
        assert_eq!(allowed(""), ["hist", "srvr"]);
        assert_eq!(allowed(" ruok , nope,,mntr"), ["hist", "mntr", "ruok", "srvr"]);
        assert_eq!(allowed("*").len(), FourLetterCommand::ALL.len());
        let mut list = Whitelist::default();
        assert!(list.contains(FourLetterCommand::Ruok) && !list.contains(FourLetterCommand::Isro));
        list.allow("isro");
        assert!(list.contains(FourLetterCommand::Isro));
    }

    #[test]
    fn the_rejection_has_the_exact_text() {
        assert_eq!(
            refusal(FourLetterCommand::Ruok),
            "ruok is not executed because it is not in the whitelist.\n"
        );
    }
}
