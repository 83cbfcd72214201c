//! The subcommands, and the dispatch to their modules.
use crate::failure::Failure;
use crate::output::{Format, Output};
use crate::target::{Context, Target};
use crate::{completions, config, group, node, read, shell, status, topic, watch, write, znodes};
use clap::{Args, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

/// What was typed.
#[derive(Clone, Debug, Subcommand)]
pub enum ClientCommand {
    /// One of the verbs.
    #[command(flatten)]
    #[expect(private_interfaces, reason = "the program only hands it back")]
    Any(Known),
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Known {
    /// Checks the health of a cluster
    Status(WithTarget<status::Status>),
    /// Lists, shows, creates, changes and deletes topics
    Topic(WithTarget<topic::Topics>),
    /// Prints the records of a topic
    #[command(after_help = read::EXAMPLES)]
    Read(read::Read),
    /// Writes records to a topic, from arguments or stdin
    #[command(after_help = write::EXAMPLES)]
    Write(WithTarget<write::Write>),
    /// Lists and deletes consumer groups, shows lag and resets offsets
    Group(WithTarget<group::Groups>),
    /// Lists the children of a znode
    Ls(WithTarget<znodes::Ls>),
    /// Prints the data of a znode
    Get(WithTarget<znodes::Get>),
    /// Changes the data or the ACL of a znode
    Set(WithTarget<znodes::Set>),
    /// Creates a znode
    Create(WithTarget<znodes::Create>),
    /// Deletes znodes
    Rm(WithTarget<znodes::Rm>),
    /// Prints changes to a znode and its descendants, until Ctrl-C
    Watch(WithTarget<watch::Watch>),
    /// Lists nodes, and adds and removes voters
    Node(WithTarget<node::Nodes>),
    /// Shows and changes the settings of nodes, and checks files
    Config(WithTarget<config::Configs>),
    /// Runs commands interactively in one session
    Shell(Target),
    /// Prints a shell completion script or the man page
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::Completions),
}

/// The arguments of a verb, and those that all have.
#[derive(Clone, Debug, Args)]
pub(crate) struct WithTarget<A: Args> {
    #[command(flatten)]
    what: A,

    /// The output format
    #[arg(short, long, global = true, value_name = "FORMAT", default_value = "table")]
    output: Format,

    #[command(flatten)]
    target: Target,
}

impl<A: Args> WithTarget<A> {
    fn common(&self) -> (Option<&Target>, Format) {
        (Some(&self.target), self.output)
    }
}

impl ClientCommand {
    fn common(&self) -> (Option<&Target>, Format) {
        let ClientCommand::Any(known) = self;
        match known {
            Known::Status(it) => it.common(),
            Known::Topic(it) => it.common(),
            Known::Read(it) => (Some(&it.target), it.format()),
            Known::Write(it) => it.common(),
            Known::Group(it) => it.common(),
            Known::Ls(it) => it.common(),
            Known::Get(it) => it.common(),
            Known::Set(it) => it.common(),
            Known::Create(it) => it.common(),
            Known::Rm(it) => it.common(),
            Known::Watch(it) => it.common(),
            Known::Node(it) => it.common(),
            Known::Config(it) => it.common(),
            Known::Shell(target) => (Some(target), Format::Table),
            Known::Completions(_) => (None, Format::Table),
        }
    }

    pub(crate) fn target(&self) -> Option<&Target> {
        self.common().0
    }

    /// Whether it works in the session that a shell keeps.
    pub(crate) fn uses_session(&self) -> bool {
        matches!(
            self,
            ClientCommand::Any(
                Known::Ls(_) | Known::Get(_) | Known::Set(_) | Known::Create(_) | Known::Rm(_)
            )
        )
    }

    pub(crate) async fn carry_out(self, context: &mut Context) -> Result<(), Failure> {
        let mut output = Output::new(self.common().1);
        let (ClientCommand::Any(known), out) = (self, &mut output);
        let done = match known {
            Known::Status(it) => it.what.run(context, out).await,
            Known::Topic(it) => it.what.run(context, out).await,
            Known::Read(it) if it.follow => until_interrupted(it.run(context, out)).await.unwrap_or(Ok(())),
            Known::Read(it) => it.run(context, out).await,
            Known::Write(it) => it.what.run(context, out).await,
            Known::Group(it) => it.what.run(context, out).await,
            Known::Ls(it) => it.what.run(context, out).await,
            Known::Get(it) => it.what.run(context, out).await,
            Known::Set(it) => it.what.run(context, out).await,
            Known::Create(it) => it.what.run(context, out).await,
            Known::Rm(it) => it.what.run(context, out).await,
            Known::Watch(it) => it.what.run(context, out).await,
            Known::Node(it) => it.what.run(context, out).await,
            Known::Config(it) => it.what.run(context, out).await,
            Known::Shell(_) => Box::pin(shell::run(context)).await,
            Known::Completions(it) => it.run(context, out),
        };
        let flushed = output.flush();
        done.and(flushed)
    }
}

/// Runs until its end, or gives `None` at Ctrl-C.
pub(crate) async fn until_interrupted<T>(work: impl Future<Output = T>) -> Option<T> {
    let Ok(mut interrupts) = signal(SignalKind::interrupt()) else { return Some(work.await) };
    tokio::select! {
        biased;
        done = work => Some(done),
        _ = interrupts.recv() => None,
    }
}
