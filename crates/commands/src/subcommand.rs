//! The subcommands, and the dispatch to their modules.
use crate::balance::Balance;
use crate::failure::Failure;
use crate::output::{Format, Output};
use crate::target::{Context, Target};
use crate::template::Template;
use crate::{completions, config, group, node, read, shell, status, topic, watch, write, znodes};
use crate::{debug, kafka_acl, lock, partition, profile, quota, schema, snapshot, user};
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
    #[command(alias = "topics")]
    Topic(WithTarget<topic::Topics>),
    /// Lists and moves partitions, and elects their leaders
    #[command(alias = "partitions")]
    Partition(WithTarget<partition::Partitions>),
    /// Prints the records of a topic
    #[command(visible_alias = "consume", after_help = read::EXAMPLES)]
    Read(read::Read),
    /// Writes records to a topic, from arguments or stdin
    #[command(visible_alias = "produce", after_help = write::EXAMPLES)]
    Write(WithTarget<write::Write>),
    /// Lists and deletes consumer, share and streams groups, shows lag and resets offsets
    #[command(alias = "groups")]
    Group(WithTarget<group::Groups>),
    /// Lists, shows and aborts transactions
    #[command(aliases = ["transactions", "txn"])]
    Transaction(WithTarget<crate::transaction::Transactions>),
    /// Lists, shows, registers, checks and deletes schemas
    #[command(alias = "schemas")]
    Schema(WithTarget<schema::Schemas>),
    /// Lists the children of a znode
    Ls(WithTarget<znodes::Ls>),
    /// Prints the data of a znode
    Get(WithTarget<znodes::Get>),
    /// Changes the data or the ACL of a znode
    Set(WithTarget<znodes::Set>),
    /// Creates a znode
    Create(WithTarget<znodes::Create>),
    /// Deletes znodes
    #[command(visible_alias = "delete")]
    Rm(WithTarget<znodes::Rm>),
    /// Prints changes to a znode and its descendants, until Ctrl-C
    Watch(WithTarget<watch::Watch>),
    /// Lists past changes to a znode, newest first
    History(WithTarget<crate::history::History>),
    /// Compares a subtree at two zxids or times
    Diff(WithTarget<crate::history::Diff>),
    /// Restores a subtree to its state at a zxid or time
    Restore(WithTarget<crate::history::Restore>),
    /// Reverts the last deletion or update of a znode, or the changes of one session
    Undo(WithTarget<crate::history::Undo>),
    /// Spreads replicas over the nodes, and shows the progress of moves
    Balance(WithTarget<Balance>),
    /// Makes the cluster match a YAML file
    #[command(after_help = crate::cluster_file::EXAMPLES)]
    Apply(WithTarget<crate::cluster_file::Apply>),
    /// Prints the YAML file that describes the cluster, without secrets
    Dump(WithTarget<crate::cluster_file::Dump>),
    /// Lists the clients of both protocols with their request and byte rates
    #[command(alias = "clients")]
    Client(WithTarget<crate::clients::Clients>),
    /// Lists, drains and removes nodes, and changes the voters
    Node(WithTarget<node::Nodes>),
    /// Shows and changes the settings of nodes, and checks files
    Config(WithTarget<config::Configs>),
    /// Lists, creates and deletes Kafka ACLs
    #[command(alias = "acls", after_help = kafka_acl::EXAMPLES)]
    Acl(WithTarget<kafka_acl::Acls>),
    /// Lists, creates, changes and deletes SCRAM users
    #[command(alias = "users")]
    User(WithTarget<user::Users>),
    /// Creates, lists, renews and expires delegation tokens
    #[command(alias = "tokens")]
    Token(WithTarget<crate::token::Tokens>),
    /// Lists, sets and deletes client quotas
    #[command(alias = "quotas")]
    Quota(WithTarget<quota::Quotas>),
    /// Runs a command while holding a distributed lock
    Lock(WithTarget<lock::Lock>),
    /// Saves and restores all znodes of a running cluster
    Snapshot(WithTarget<snapshot::Snapshots>),
    /// Lists and acknowledges losses of data, and restores topics that the znodes have lost
    #[command(alias = "losses")]
    Loss(WithTarget<crate::loss::Losses>),
    /// Takes over the bucket of tiered storage and backups
    Bucket(WithTarget<crate::bucket::Bucket>),
    /// Follows another cluster, as a standby or for a migration without downtime
    #[command(after_help = crate::link::EXAMPLES)]
    Link(WithTarget<crate::link::LinkArgs>),
    /// Completes a migration from Apache ZooKeeper
    Migration(WithTarget<crate::migration::Migration>),
    /// Collects the state of a cluster for a bug report
    Debug(WithTarget<debug::Diagnostics>),
    /// Saves connection flags under a name
    Profile(WithTarget<profile::Profiles>),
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

    /// Prints one line per row, with {field} replaced by that field of the JSON output
    #[arg(long, global = true, value_name = "TEXT", value_parser = Template::parse)]
    template: Option<Template>,

    #[command(flatten)]
    target: Target,
}

impl<A: Args> WithTarget<A> {
    fn common(&self) -> (Option<&Target>, Format, Option<&Template>) {
        (Some(&self.target), self.output, self.template.as_ref())
    }
}

impl ClientCommand {
    fn common(&self) -> (Option<&Target>, Format, Option<&Template>) {
        let ClientCommand::Any(known) = self;
        match known {
            Known::Status(it) => it.common(),
            Known::Topic(it) => it.common(),
            Known::Read(it) => (Some(&it.target), it.format(), it.template.as_ref()),
            Known::Write(it) => it.common(),
            Known::Group(it) => it.common(),
            Known::Transaction(it) => it.common(),
            Known::Token(it) => it.common(),
            Known::Schema(it) => it.common(),
            Known::Ls(it) => it.common(),
            Known::Get(it) => it.common(),
            Known::Set(it) => it.common(),
            Known::Create(it) => it.common(),
            Known::Rm(it) => it.common(),
            Known::History(it) => it.common(),
            Known::Diff(it) => it.common(),
            Known::Restore(it) => it.common(),
            Known::Undo(it) => it.common(),
            Known::Watch(it) => it.common(),
            Known::Balance(it) => it.common(),
            Known::Apply(it) => it.common(),
            Known::Dump(it) => it.common(),
            Known::Client(it) => it.common(),
            Known::Node(it) => it.common(),
            Known::Config(it) => it.common(),
            Known::Partition(it) => it.common(),
            Known::Acl(it) => it.common(),
            Known::User(it) => it.common(),
            Known::Quota(it) => it.common(),
            Known::Lock(it) => it.common(),
            Known::Snapshot(it) => it.common(),
            Known::Loss(it) => it.common(),
            Known::Bucket(it) => it.common(),
            Known::Link(it) => it.common(),
            Known::Migration(it) => it.common(),
            Known::Debug(it) => it.common(),
            Known::Profile(it) => (None, it.output, it.template.as_ref()),
            Known::Shell(target) => (Some(target), Format::Table, None),
            Known::Completions(_) => (None, Format::Table, None),
        }
    }

    /// Removes the flags that describe the source of a link from the target.
    pub(crate) fn separate_source_flags(&mut self) {
        if let ClientCommand::Any(Known::Link(it)) = self {
            it.what.take_source_config(&mut it.target);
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
                Known::Ls(_)
                    | Known::Get(_)
                    | Known::Set(_)
                    | Known::Create(_)
                    | Known::Rm(_)
                    | Known::History(_)
                    | Known::Diff(_)
                    | Known::Restore(_)
                    | Known::Undo(_)
            )
        )
    }

    pub(crate) async fn execute(self, context: &mut Context) -> Result<(), Failure> {
        let (_, format, template) = self.common();
        let mut output = Output::new(format, template.cloned());
        let (ClientCommand::Any(known), contacted) = (self, context.contacted.clone());
        contacted.forget_printed();
        // These commands diagnose by themselves.
        let is_diagnosed = match &known {
            Known::Status(_) | Known::Debug(_) | Known::Shell(_) => false,
            Known::Migration(it) => !it.what.is_promotion(),
            _ => true,
        };
        let can_stall = is_diagnosed && !matches!(known, Known::Lock(_) | Known::Watch(_) | Known::Client(_));
        let done = tokio::select! {
            biased;
            done = known.run(context, &mut output) => done,
            never = contacted.explain_stall(), if can_stall => match never {},
        };
        let flushed = output.flush();
        if let Some(failure) = done.as_ref().err().filter(|_| is_diagnosed) {
            contacted.explain_failure(failure).await;
        }
        done.and(flushed)
    }
}

impl Known {
    async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        match self {
            Known::Status(it) => it.what.run(context, out).await,
            Known::Topic(it) => it.what.run(context, out).await,
            Known::Read(it) if it.follow && it.group.is_none() => {
                until_interrupted(it.run(context, out)).await.unwrap_or(Ok(()))
            }
            Known::Read(it) => it.run(context, out).await,
            Known::Write(it) => it.what.run(context, out).await,
            Known::Group(it) => it.what.run(context, out).await,
            Known::Transaction(it) => it.what.run(context, out).await,
            Known::Token(it) => it.what.run(context, out).await,
            Known::Schema(it) => it.what.run(context, out).await,
            Known::Ls(it) => it.what.run(context, out).await,
            Known::Get(it) => it.what.run(context, out).await,
            Known::Set(it) => it.what.run(context, out).await,
            Known::Create(it) => it.what.run(context, out).await,
            Known::Rm(it) => it.what.run(context, out).await,
            Known::History(it) => it.what.run(context, out).await,
            Known::Diff(it) => it.what.run(context, out).await,
            Known::Restore(it) => it.what.run(context, out).await,
            Known::Undo(it) => it.what.run(context, out).await,
            Known::Watch(it) => it.what.run(context, out).await,
            Known::Balance(it) => it.what.run(context, out).await,
            Known::Apply(it) => Box::pin(it.what.run(context, out)).await,
            Known::Dump(it) => Box::pin(it.what.run(context, out)).await,
            Known::Client(it) => it.what.run(context, out).await,
            Known::Node(it) => it.what.run(context, out).await,
            Known::Config(it) => it.what.run(context, out).await,
            Known::Partition(it) => it.what.run(context, out).await,
            Known::Acl(it) => it.what.run(context, out).await,
            Known::User(it) => it.what.run(context, out).await,
            Known::Quota(it) => it.what.run(context, out).await,
            Known::Snapshot(it) => it.what.run(context, out).await,
            Known::Loss(it) => it.what.run(context, out).await,
            Known::Bucket(it) => it.what.run(context, out).await,
            Known::Link(it) => it.what.run(context, out).await,
            Known::Migration(it) => it.what.run(context, out).await,
            Known::Debug(it) => it.what.run(context, out).await,
            Known::Lock(it) => it.what.run(context).await,
            Known::Profile(it) => it.what.run(it.target, out),
            Known::Shell(_) => Box::pin(shell::run(context)).await,
            Known::Completions(it) => it.run(context, out),
        }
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

/// Like [`until_interrupted`], and also for SIGTERM.
pub(crate) async fn until_terminated<T>(work: impl Future<Output = T>) -> Option<T> {
    let Ok(mut requests) = signal(SignalKind::terminate()) else { return until_interrupted(work).await };
    tokio::select! {
        done = until_interrupted(work) => done,
        _ = requests.recv() => None,
    }
}
