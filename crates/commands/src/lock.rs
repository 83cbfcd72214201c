//! `lock`: runs a command while holding a lock, with ZooKeeper's recipe of ephemeral sequential znodes.
//!
//! Invariants: the lock is released only after the command has exited. If no server confirms the lock for half of the
//! session timeout, the command is stopped, before the session can expire. If this process is killed, so is the command.
use crate::acl;
use crate::failure::Failure;
use crate::lock_watchdog::Watchdog;
use crate::output::note;
use crate::target::{Context, SECONDS_MAX};
use crate::znodes::{create_parents, parse_path};
use base::{Random as _, SystemRandom};
use client::zookeeper::{Ensemble, Kind, NewZnode, ZooKeeper, child_of};
use client::{Access, Error, ZooKeeperLogin};
use jute::Acl;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::task::Poll;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout, timeout_at};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often the lock is confirmed within one session timeout.
const CHECKS_PER_TIMEOUT: u32 = 30;
const SEQUENCE_DIGITS: usize = 10;

/// The arguments of `lock`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The exit code is that of the command, or 1 if the lock is not acquired or is lost.")]
pub(crate) struct Lock {
    /// The lock's znode, which is created if necessary
    #[arg(value_parser = parse_path)]
    path: String,
    /// Fails if the lock is not free within this time [default: no limit]
    #[arg(short, long, value_name = "SECONDS", value_parser = crate::units::seconds(0..=SECONDS_MAX))]
    wait: Option<u64>,
    /// The ACL of new znodes
    #[arg(long, value_delimiter = ',', default_value = acl::OPEN, value_parser = acl::parse)]
    acl: Vec<Acl>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// A session that reconnects for as long as it cannot have expired.
struct Session {
    client: ZooKeeper,
    ensemble: Ensemble,
    access: Access<ZooKeeperLogin>,
    /// When the last successful request was sent.
    confirmed: Instant,
}

impl Session {
    async fn retry<T>(
        &mut self,
        request: impl AsyncFn(&mut ZooKeeper) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let limit = self.client.session_timeout() / 2;
        let attempts = timeout_at(self.confirmed + limit, async {
            loop {
                let sent = Instant::now();
                match timeout(limit / 3, request(&mut self.client)).await {
                    Ok(Ok(value)) => return Ok((sent, value)),
                    Ok(Err(error)) if !error.is_retriable() => return Err(error),
                    _ => {}
                }
                loop {
                    sleep(RETRY_PAUSE).await;
                    match timeout(limit / 3, self.client.resume(&self.ensemble, &self.access)).await {
                        Ok(Ok(())) => break,
                        Ok(Err(error)) if !error.is_retriable() => return Err(error),
                        _ => {}
                    }
                }
            }
        });
        let (sent, value) =
            attempts.await.map_err(|_| Failure::Failed(format!("no server responded for {limit:?}")))??;
        self.confirmed = sent;
        Ok(value)
    }

    /// Waits until a watch fires or the next check is due. That check detects a lost connection.
    async fn pause(&mut self) {
        let _checked_next =
            timeout(self.client.session_timeout() / CHECKS_PER_TIMEOUT, self.client.event()).await;
    }

    /// Returns why the lock is lost.
    async fn hold(&mut self, znode: &str) -> String {
        loop {
            self.pause().await;
            if let Err(failure) = self.retry(async |client| client.get(znode).await).await {
                return failure.reason();
            }
        }
    }
}

impl Lock {
    pub(crate) async fn run(self, context: &mut Context) -> Result<(), Failure> {
        if context.is_shell {
            return Err(Failure::Usage("lock is not available in the shell".to_owned()));
        }
        let (ensemble, access) = context.entry()?;
        let client = ZooKeeper::connect(&ensemble, &access).await?;
        let mut session = Session { client, ensemble, access, confirmed: Instant::now() };
        let mut signals = Signals::listen().map_err(failed)?;
        let acquired = tokio::select! {
            acquired = self.acquire(&mut session) => acquired,
            signal = signals.next() => Err(Failure::Reported(128 + signal.as_raw() as u8)),
        };
        let result = match acquired {
            Ok((znode, token)) => self.execute(&mut session, &mut signals, &znode, token).await,
            Err(failure) => Err(failure),
        };
        // Closing needs a live connection. Without one, the next contender would wait for the session to expire.
        let _expires_anyway =
            session.retry(async |client| client.stats(std::slice::from_ref(&self.path)).await).await;
        let _expires_anyway = timeout(session.client.session_timeout() / 6, session.client.close()).await;
        result
    }

    /// Returns the znode and its creation zxid.
    async fn acquire(&self, session: &mut Session) -> Result<(String, i64), Failure> {
        // The unique prefix identifies a znode whose create response was lost. The name has Curator's form.
        let prefix = format!("_c_{:016x}{:016x}-lock-", SystemRandom.u64(), SystemRandom.u64());
        let path = child_of(&self.path, &prefix);
        let owner =
            format!("{}:{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id());
        let new = NewZnode {
            data: Some(owner.into()),
            acl: self.acl.clone(),
            kind: Kind::Ephemeral,
            is_sequential: true,
        };
        let (started, mut is_reported) = (Instant::now(), false);
        loop {
            let enqueue = async |client: &mut ZooKeeper| loop {
                let mut queue = match client.children(std::slice::from_ref(&self.path)).await?.remove(0) {
                    Err(error) if error.is_missing() => {
                        create_parents(client, &path, &self.acl).await.map(|()| Vec::new())?
                    }
                    children => children?.0,
                };
                queue.retain(|name| sequence(name).is_some());
                queue.sort_by_key(|name| sequence(name));
                if let Some(position) = queue.iter().position(|name| name.starts_with(&prefix)) {
                    if position > 0 {
                        client.watch(&child_of(&self.path, &queue[position - 1]), false).await?;
                    }
                    return Ok((position, child_of(&self.path, &queue[0])));
                }
                client.create(&path, new.clone()).await?;
            };
            let (position, holder) = session.retry(enqueue).await?;
            if position == 0 {
                let (_, stat) = session.retry(async |client| client.get(&holder).await).await?;
                return Ok((holder, stat.czxid));
            }
            if self.wait.is_some_and(|seconds| started.elapsed().as_secs() >= seconds) {
                return Err(Failure::Failed(format!("the lock is held by {holder}")));
            }
            if !std::mem::replace(&mut is_reported, true) {
                note(&format!("waiting for the lock, which is held by {holder}"));
            }
            session.pause().await;
        }
    }

    async fn execute(
        &self,
        session: &mut Session,
        signals: &mut Signals,
        znode: &str,
        token: i64,
    ) -> Result<(), Failure> {
        // A process group lets signals reach subprocesses, but it could not read from the terminal.
        let has_group = !io::stdin().is_terminal();
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).env("ZOOLOG_LOCK_TOKEN", token.to_string());
        if has_group {
            command.process_group(0);
        }
        let watchdog = Watchdog::start(&mut command, has_group).map_err(failed)?;
        let result = self.supervise(command, has_group, session, signals, znode).await;
        watchdog.cancel();
        result
    }

    /// Runs the command until it exits, or is stopped because the lock is lost.
    async fn supervise(
        &self,
        mut command: Command,
        has_group: bool,
        session: &mut Session,
        signals: &mut Signals,
        znode: &str,
    ) -> Result<(), Failure> {
        let mut exits = unix::signal(SignalKind::child()).map_err(failed)?;
        let mut child = command.spawn().map_err(|error| {
            note(&format!("{} cannot be started: {error}", self.command[0].display()));
            Failure::Reported(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
        })?;
        let pid = Pid::from_child(&child);
        let send = |signal| {
            let _may_have_exited =
                if has_group { kill_process_group(pid, signal) } else { kill_process(pid, signal) };
        };
        let grace = session.client.session_timeout() / 6;
        let mut holding = std::pin::pin!(session.hold(znode));
        let reason = loop {
            tokio::select! {
                reason = &mut holding => break reason,
                // The terminal sends these two signals to the command itself.
                signal = signals.next() => if has_group || ![Signal::INT, Signal::QUIT].contains(&signal) { send(signal) },
                status = exit_of(&mut child, &mut exits) => {
                    let status = status?;
                    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
                    return if code == 0 { Ok(()) } else { Err(Failure::Reported(code as u8)) };
                }
            }
        };
        send(Signal::TERM);
        if timeout(grace, exit_of(&mut child, &mut exits)).await.is_err() || has_group {
            send(Signal::KILL);
        }
        exit_of(&mut child, &mut exits).await?;
        Err(Failure::Failed(format!("the lock was lost, so the command was stopped: {reason}")))
    }
}

fn sequence(name: &str) -> Option<u32> {
    name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?.parse().ok()
}

async fn exit_of(child: &mut Child, exits: &mut unix::Signal) -> Result<ExitStatus, Failure> {
    loop {
        if let Some(status) = child.try_wait().map_err(failed)? {
            return Ok(status);
        }
        exits.recv().await;
    }
}

fn failed(error: io::Error) -> Failure {
    Failure::Failed(format!("cannot supervise the command: {error}"))
}

/// The signals that would otherwise end this process before the command.
struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    fn listen() -> io::Result<Signals> {
        let listen = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        [Signal::INT, Signal::QUIT, Signal::TERM, Signal::HUP]
            .into_iter()
            .map(listen)
            .collect::<io::Result<_>>()
            .map(Signals)
    }

    async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let received = self
                .0
                .iter_mut()
                .find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            received.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
