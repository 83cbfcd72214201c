//! SQL runs in a separate binary, `zoolog-sql`, so that no query can harm a node. The `sql` subcommand executes that binary, and
//! a node keeps one instance running as its worker, and another as its PostgreSQL [`listener`]. [`jobs`] reports the jobs that need
//! attention.
//!
//! Invariants: if the binary is missing, a node silently runs without a worker. A worker has no permission that any client of the
//! node lacks, because any client that writes a job's znode acts through it. The worker exits with the node, however that exits.
mod jobs;
mod listener;

use admin::{SQL_IS_MISSING, sql_program};
use base::Backoff;
use controller::config::SecurityProtocol;
pub(crate) use listener::Listener;
use node::{Node, Settings};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// The pause before a worker that ran for a long time is restarted. It doubles with each early exit, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How often a node without the program checks for it.
const INSTALL_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a worker may take to hand its jobs over.
const WORKER_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The arguments of `sql`, which are that program's to read.
#[derive(clap::Args, Clone, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct Sql {
    /// The statement and the flags; `zoolog sql --help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with the SQL binary. Returns only if that fails.
pub(crate) fn run(Sql { arguments }: &Sql) -> ExitCode {
    let Some(program) = sql_program() else {
        if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
            println!("Usage: zoolog sql [OPTIONS] [STATEMENT]\n\n{}.", SQL_IS_MISSING.replace(". ", ".\n"));
            return ExitCode::SUCCESS;
        }
        return crate::fail(SQL_IS_MISSING);
    };
    let error = std::process::Command::new(&program).args(arguments).exec();
    crate::fail(&format!("{} cannot be started: {error}", program.display()))
}

/// Whether all Kafka clients of a node have the same permissions: there is no authentication and no authorizer.
pub(crate) fn is_open(settings: &Settings) -> bool {
    let broker = &settings.broker;
    let mut for_clients =
        broker.listeners.iter().filter(|it| !broker.controller_listener_names.contains(&it.name));
    !broker.access.has_authorizer
        && for_clients.all(|listener| listener.protocol == SecurityProtocol::Plaintext)
}

/// Keeps a node's worker and listener running. After it is dropped, they exit by themselves.
pub(crate) struct Supervisor {
    stop: oneshot::Sender<()>,
    supervising: JoinHandle<()>,
    /// The tasks that end with the supervisor.
    others: JoinSet<()>,
}

impl Supervisor {
    /// Starts the worker once the program is installed, if neither protocol requires authentication.
    pub(crate) fn start(node: &Node, is_open: bool, listener: Option<Listener>) -> Option<Supervisor> {
        let (node_id, places) = (node.ensemble().config().node_id, node.places());
        let kafka = *places.kafka.first()?;
        let zookeeper = places.zookeeper.filter(|address| is_open && !places.with_logins.contains(address));
        let (stop, mut stopped) = oneshot::channel();
        let supervising = base::spawn(async move {
            let program = tokio::select! {
                program = installed() => program,
                _ = &mut stopped => return,
            };
            match zookeeper {
                Some(zookeeper) => supervise(worker(program, node_id, kafka, zookeeper), stopped).await,
                None => tracing::info!(
                    "not starting an SQL worker, which needs unauthenticated ZooKeeper and Kafka listeners; to run jobs, start `zoolog sql --worker {node_id}` with credentials"
                ),
            }
        });
        let mut others = JoinSet::new();
        others.spawn(jobs::report(node.ensemble().clone()));
        if let Some(listener) = listener {
            others.spawn(listener.supervise(places, node.ensemble().world().problems.clone()));
        }
        Some(Supervisor { stop, supervising, others })
    }

    /// Lets the worker hand its jobs over while the node still serves it.
    pub(crate) async fn stop(self) {
        drop((self.stop, self.others));
        let _ends_by_itself = timeout(WORKER_STOP_TIMEOUT, self.supervising).await;
    }
}

/// Waits until the program is installed.
async fn installed() -> PathBuf {
    loop {
        match sql_program() {
            Some(program) => return program,
            None => sleep(INSTALL_POLL_INTERVAL).await,
        }
    }
}

fn worker(program: PathBuf, node_id: i32, kafka: SocketAddr, zookeeper: SocketAddr) -> Command {
    let mut command = attached(program);
    command.stdout(Stdio::null()).args([
        format!("--worker={node_id}"),
        format!("--kafka={}", local_address(kafka)),
        format!("--zk={}", local_address(zookeeper)),
        "--attached".to_owned(),
    ]);
    command
}

/// A command for a process that exits when its standard input is closed, and has no credentials.
fn attached(program: PathBuf) -> Command {
    let mut command = Command::new(program);
    for variable in ["ZOOLOG_USER", "ZOOLOG_PASSWORD", "ZOOLOG_COMMAND_CONFIG", "NOTIFY_SOCKET"] {
        command.env_remove(variable);
    }
    // In its own process group it gets no Ctrl-C from the terminal; the node stops it.
    command.stdin(Stdio::piped()).process_group(0);
    command
}

/// The address at which this host reaches a listener.
pub(crate) fn local_address(address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        format!("{}:{}", net::LOCAL_HOST, address.port())
    } else {
        address.to_string()
    }
}

async fn supervise(mut command: Command, mut stopped: oneshot::Receiver<()>) {
    let mut backoff = Backoff::new(2 * PAUSE_MIN, PAUSE_MAX);
    loop {
        let begun = Instant::now();
        let end = match command.spawn() {
            Ok(mut worker) => {
                let input = worker.stdin.take();
                tokio::select! {
                    end = worker.wait() => end.map_or_else(|error| error.to_string(), |status| status.to_string()),
                    _ = &mut stopped => {
                        drop(input);
                        let _however = worker.wait().await;
                        return;
                    }
                }
            }
            Err(error) => error.to_string(),
        };
        let pause = if begun.elapsed() > PAUSE_MAX {
            backoff.reset();
            PAUSE_MIN
        } else {
            backoff.next_pause()
        };
        tracing::warn!(end, ?pause, "the SQL worker exited; restarting it");
        tokio::select! {
            () = sleep(pause) => {}
            _ = &mut stopped => return,
        }
    }
}
