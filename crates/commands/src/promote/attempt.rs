//! One attempt to promote the nodes, which lasts as long as the command's session in the old ensemble.
//!
//! Invariant: `Ready` is written only while no client is connected anywhere. Safety does not depend on this command: a node converts
//! only on the reports of `zoolog fence`. The command stops all writes first, so that those reports match the copies.
use super::servers::{NodeState, Servers};
use super::{POLL_INTERVAL, RESTART_ADVICE, SRVR_TIMEOUT, checks};
use crate::acl;
use crate::failure::Failure;
use crate::output::{listed, note, warn};
use base::{Random as _, SystemRandom};
use client::zookeeper::fencing::{
    ANNOUNCEMENTS_ZNODE, Announcement, KEY_ZNODE, Key, exchange_announcements, node_list,
};
use client::zookeeper::promotion::{RelayReport, RelayState, Request, ZNODE};
use client::zookeeper::{Ensemble, Kind, NewZnode, ZooKeeper};
use client::{Access, Error};
use futures_util::future::join_all;
use jute::{Acl, ErrorCode};
use net::Address;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How much longer than the pause the command's session lasts.
const SESSION_MARGIN: Duration = Duration::from_secs(2);
/// How long the command waits for enough announcements of `zoolog fence`, and how long for those of all voters.
const ENOUGH_ANNOUNCEMENTS_TIMEOUT: Duration = Duration::from_secs(10);
const ALL_ANNOUNCEMENTS_TIMEOUT: Duration = Duration::from_secs(3);
/// Replaces the announcements once the promotion znode has been created.
const USED: &str = "used\n";
/// ZooKeeper's permission bits.
const CREATE: i32 = 4;
const READ_WRITE: i32 = 3;

/// What happens if too few hosts run `zoolog fence` before the pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FenceCheck {
    Require,
    /// The operator can still start it after stopping a server.
    Warn,
    Skip,
}

/// The command's session before the pause.
pub(super) struct Session<'a> {
    servers: &'a Servers,
    session: ZooKeeper,
    server: &'a Address,
    /// `--max-pause`, or less if the session would not last that long.
    max_pause: Duration,
    timeout: Duration,
}

/// A promotion while its znode exists.
pub(super) struct Attempt<'a> {
    servers: &'a Servers,
    session: ZooKeeper,
    /// The old server that the session is connected to.
    server: &'a Address,
    id: i64,
    /// When the pause began.
    pub(super) started: Instant,
    deadline: Instant,
    /// The earliest time at which the session can expire.
    expiry: Instant,
}

impl<'a> Session<'a> {
    pub(super) async fn open(servers: &'a Servers, max_pause: Duration) -> Result<Session<'a>, Failure> {
        let timeout_ms = (max_pause + SESSION_MARGIN).as_millis() as i32;
        let mut connected = Err(Error::Missing("old server".to_owned()));
        for server in &servers.old.servers {
            let one = Ensemble { servers: vec![server.clone()], chroot: String::new() };
            let session = ZooKeeper::connect_with_timeout(&one, &servers.access, timeout_ms).await;
            connected = session.map(|session| (session, server));
            if connected.is_ok() {
                break;
            }
        }
        let (session, server) = connected?;
        // The client rounds the timeout up.
        let granted = session.session_timeout().saturating_sub(Duration::from_millis(3));
        let limit = granted.saturating_sub(SESSION_MARGIN).max(granted / 2);
        if limit + POLL_INTERVAL < max_pause {
            warn(format!(
                "maxSessionTimeout of the old servers limits the pause to {} s",
                limit.as_secs_f64().round()
            ));
        }
        Ok(Session { servers, session, server, max_pause: max_pause.min(limit), timeout: granted })
    }

    /// Finds out where `zoolog fence` is waiting, and then creates the znode that closes the relays.
    pub(super) async fn begin(
        mut self,
        reports: &[RelayReport],
        fence_check: FenceCheck,
    ) -> Result<Attempt<'a>, Failure> {
        match self.prepare_and_pause(reports, fence_check).await {
            Ok((id, started)) => {
                let Session { servers, session, server, max_pause, timeout } = self;
                Ok(Attempt {
                    servers,
                    session,
                    server,
                    id,
                    started,
                    deadline: started + max_pause,
                    expiry: started + timeout,
                })
            }
            Err(failure) => {
                self.session.close().await;
                Err(failure)
            }
        }
    }

    async fn prepare_and_pause(
        &mut self,
        reports: &[RelayReport],
        fence_check: FenceCheck,
    ) -> Result<(i64, Instant), Failure> {
        self.delete_leftovers().await.map_err(cannot_start)?;
        let key = self.write_key(reports).await.map_err(cannot_start)?;
        if fence_check != FenceCheck::Skip {
            self.until_announced(reports, &key, fence_check).await?;
        }
        let started = Instant::now();
        let id = create_znode(&mut self.session, self.servers.access.login.is_some())
            .await
            .map_err(cannot_start)?;
        self.session.set(ANNOUNCEMENTS_ZNODE, USED.into(), None).await.map_err(cannot_start)?;
        Ok((id, started))
    }

    /// Deletes the other znodes of an attempt whose promotion znode an operator has deleted, instead of waiting for its session to expire.
    async fn delete_leftovers(&mut self) -> Result<(), Error> {
        let Ok((Some(data), _)) = self.session.get(ANNOUNCEMENTS_ZNODE).await else { return Ok(()) };
        if data.starts_with(USED.as_bytes()) && self.session.get(ZNODE).await.is_err_and(|it| it.is_missing())
        {
            self.session.delete(&[KEY_ZNODE.to_owned(), ANNOUNCEMENTS_ZNODE.to_owned()], None).await?;
        }
        Ok(())
    }

    /// `zoolog fence` has no credentials, so any client can write announcements. No client can read the key that signs them.
    async fn write_key(&mut self, reports: &[RelayReport]) -> Result<Key, Error> {
        let instances = reports.iter().map(|it| it.prerequisites.instance);
        let secret = Key::data(SystemRandom.bytes16(), instances);
        let nodes = node_list(&self.servers.nodes);
        for (path, data, acl) in
            [(ANNOUNCEMENTS_ZNODE, &*nodes, "world:anyone:rw"), (KEY_ZNODE, &*secret, "world:anyone:")]
        {
            let (data, acl) = (Some(data.to_owned().into()), vec![acl::parse(acl).map_err(Error::Settings)?]);
            self.session
                .create(path, NewZnode { data, acl, kind: Kind::Ephemeral, is_sequential: false })
                .await?;
        }
        Ok(Key::of_data(secret.as_bytes()))
    }

    async fn until_announced(
        &mut self,
        reports: &[RelayReport],
        key: &Key,
        check: FenceCheck,
    ) -> Result<(), Failure> {
        let (begun, nodes) = (Instant::now(), self.servers.nodes.clone());
        loop {
            let waited = begun.elapsed();
            let (data, _) = self.session.get(ANNOUNCEMENTS_ZNODE).await.map_err(cannot_start)?;
            let mut announcements = Announcement::all_in(data.as_deref().unwrap_or_default(), key);
            for lines in
                join_all(nodes.iter().map(|node| exchange_announcements(node, ""))).await.iter().flatten()
            {
                announcements.extend(Announcement::all_in(lines.as_bytes(), key));
            }
            match checks::require_enough_fences(reports, &announcements) {
                Ok(missing) if missing.is_empty() => return Ok(()),
                Ok(missing) if waited >= ALL_ANNOUNCEMENTS_TIMEOUT => {
                    warn(format!(
                        "`zoolog fence` has not responded for the old voters {}; the others are enough if all of them are stopped",
                        listed(&missing)
                    ));
                    return Ok(());
                }
                Err(_) if check == FenceCheck::Warn && waited >= ALL_ANNOUNCEMENTS_TIMEOUT => {
                    warn(
                        "`zoolog fence` has not responded for enough old voters; once they are stopped, no server accepts clients \
                         until it runs on their hosts",
                    );
                    return Ok(());
                }
                Err(reason) if waited >= ENOUGH_ANNOUNCEMENTS_TIMEOUT => return Err(super::refusal(&reason)),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

fn cannot_start(error: Error) -> Failure {
    Failure::Failed(match error {
        Error::ZooKeeper { path, code: ErrorCode::NodeExists } => format!(
            "another promotion is in progress, because {path} exists. If its command was killed, wait until its session has expired"
        ),
        error => format!("cannot start the promotion in the old ensemble: {error}"),
    })
}

impl<'a> Attempt<'a> {
    /// Returns once a node converts. An error is the reason to abort.
    pub(super) async fn drive(
        &mut self,
        stop_command: Option<&str>,
        stopping: &mut Option<Child>,
    ) -> Result<(), String> {
        self.until_all(RelayState::Paused, self.deadline).await?;
        self.servers.require_no_direct_clients(1).await?;
        let ready = Request::Ready.encode();
        self.session.set(ZNODE, ready.into(), None).await.map_err(|error| error.to_string())?;
        self.until_all(RelayState::Ready, self.deadline).await?;
        self.servers.require_no_direct_clients(1).await?;
        let seconds = self.deadline.saturating_duration_since(Instant::now()).as_secs_f64();
        match stop_command {
            Some(line) => {
                note("the new nodes have every write; stopping the old servers");
                // Standard output is reserved for the result.
                let mut command = Command::new("sh");
                command.args(["-c", line]).stdin(Stdio::null()).stdout(Stdio::from(std::io::stderr()));
                // An abort kills the whole group, with the command's background jobs.
                let spawned = command.process_group(0).spawn();
                *stopping = Some(spawned.map_err(|error| format!("cannot run the stop command: {error}"))?);
            }
            None => note(&format!(
                "the new nodes have every write; stop the old servers now, within {seconds:.1} s"
            )),
        }
        let mut had_clients = Vec::new();
        loop {
            let (states, with_clients) =
                tokio::join!(self.servers.node_states(), self.servers_with_clients());
            if states.iter().any(NodeState::has_converted) {
                return Ok(());
            }
            // A single sample can be a health check.
            if let Some(server) = with_clients.iter().find(|server| had_clients.contains(*server)) {
                return Err(format!("a client has connected directly to {server}"));
            }
            had_clients = with_clients;
            self.require_unblocked(&states)?;
            if let Some(status) =
                stopping.as_mut().and_then(|child| child.try_wait().ok()?).filter(|it| !it.success())
            {
                return Err(format!("the stop command has failed ({status})"));
            }
            if Instant::now() >= self.deadline {
                return Err(
                    "a majority of the old voters was not stopped and fenced within --max-pause".to_owned()
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Opens the relays again and returns the error. Succeeds if the nodes convert after all.
    pub(super) async fn abort(
        mut self,
        reason: &str,
        has_started_stop_command: bool,
    ) -> Result<Self, Failure> {
        let (servers, session) = (self.servers, &mut self.session);
        let converted = async {
            while !servers.node_states().await.iter().any(NodeState::has_converted) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let written = async {
            // A committed write proves that the old ensemble still has a quorum.
            while session.set(ZNODE, Request::Pause.encode().into(), None).await.is_err() {
                sleep(POLL_INTERVAL).await;
                let _retried = session.resume(&servers.old, &servers.access).await;
            }
        };
        let remaining = self.expiry.saturating_duration_since(Instant::now());
        let has_converted = tokio::select! {
            () = converted => true,
            result = timeout(remaining + SRVR_TIMEOUT, written) => match result {
                Ok(()) => false,
                Err(_) => {
                    return Err(Failure::Failed(format!("{reason}, and the old ensemble does not accept the abort. {RESTART_ADVICE}")));
                }
            },
        };
        if has_converted || self.servers.node_states().await.iter().any(NodeState::has_converted) {
            return Ok(self);
        }
        self.session.close().await;
        let advice = match has_started_stop_command {
            true => {
                "The stop command was killed, but old servers may have stopped or may still stop. Check all of them, and start them again; a fenced one needs `zoolog fence --remove` first"
            }
            false => "The old ensemble serves the clients again; keep it running",
        };
        Err(Failure::Failed(format!("the promotion was aborted: {reason}. {advice}")))
    }

    /// Closes the session on the promoted nodes, which deletes its znodes. If that fails, it expires.
    pub(super) async fn finish(mut self) {
        let nodes = Ensemble { servers: self.servers.nodes.clone(), chroot: String::new() };
        let access = Access { tls: None, login: self.servers.access.login.clone(), timeout: SRVR_TIMEOUT };
        if self.session.resume(&nodes, &access).await.is_ok() {
            self.session.close().await;
        }
    }

    /// The old servers that have a connection other than this command's. Those that do not respond are being stopped.
    async fn servers_with_clients(&self) -> Vec<&'a Address> {
        let old = &self.servers.old.servers;
        let counts = join_all(old.iter().map(|server| self.servers.connections(server))).await;
        let has_clients = |(server, count): &(&Address, Result<usize, String>)| {
            count.as_ref().is_ok_and(|count| *count > usize::from(*server == self.server))
        };
        old.iter().zip(counts).filter(has_clients).map(|(server, _)| server).collect()
    }

    fn require_unblocked(&self, states: &[NodeState]) -> Result<(), String> {
        self.servers.nodes.iter().zip(states).try_for_each(|(node, state)| match state {
            NodeState::Following(report, stage) if report.state == RelayState::Blocked => {
                Err(format!("{node} is {stage}"))
            }
            _ => Ok(()),
        })
    }

    /// Waits until every node has this state in this attempt. An error comes at the deadline, or when a node is blocked.
    async fn until_all(&self, expected: RelayState, deadline: Instant) -> Result<(), String> {
        loop {
            let states = self.servers.node_states().await;
            self.require_unblocked(&states)?;
            let problem = self.servers.nodes.iter().zip(states).find_map(|(node, state)| match state {
                NodeState::Following(report, _) if (report.attempt, report.state) == (self.id, expected) => {
                    None
                }
                NodeState::Following(_, stage) => Some(format!("the stage of {node} is {stage}")),
                NodeState::Starting | NodeState::Serving { .. } => {
                    Some(format!("{node} has stopped following"))
                }
                NodeState::Unknown(reason) => Some(reason),
            });
            match problem {
                None => return Ok(()),
                Some(problem) if Instant::now() >= deadline => return Err(problem),
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Creates the znode and returns its creation zxid. No client can change it that could not have created it.
async fn create_znode(session: &mut ZooKeeper, is_authenticated: bool) -> Result<i64, Error> {
    let acl = match is_authenticated {
        true => vec![acl::parse("auth::rw").map_err(Error::Settings)?],
        false => {
            let creators = session.acl("/").await?.into_iter().filter(|entry| entry.perms & CREATE != 0);
            creators.map(|entry| Acl { perms: READ_WRITE, ..entry }).collect()
        }
    };
    let data = Some(Request::Pause.encode().into());
    session.create(ZNODE, NewZnode { data, acl, kind: Kind::Ephemeral, is_sequential: false }).await?;
    Ok(session.get(ZNODE).await?.1.czxid)
}
