//! `migration promote`: makes the nodes that follow an Apache ZooKeeper ensemble take it over.
//!
//! The command drives the nodes through a znode in the old ensemble, and reads their state with `srvr`
//! (`client::zookeeper::promotion`). If it is killed, the znode expires with its session and the nodes relay again.
//!
//! Invariant: `Ready` is written only while no client is connected anywhere. Safety does not depend on this command: a node converts
//! only on the reports of `zoolog fence`. The command stops all writes first, so that those reports match the copies.
use crate::acl;
use crate::failure::Failure;
use crate::output::{Output, counted, listed, note, warn};
use crate::target::{Context, SECONDS_MAX};
use client::zookeeper::promotion::{RelayReport, RelayState, Request, ZNODE};
use client::zookeeper::{Ensemble, Kind, NewZnode, ZooKeeper, four_letter_command};
use client::{Access, Error, ZooKeeperLogin};
use futures_util::future::join_all;
use jute::Acl;
use net::Address;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::json;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const SRVR_TIMEOUT: Duration = Duration::from_secs(2);
/// The default of `--max-pause` if there are no sessions, and its upper limit otherwise.
const MAX_PAUSE_DEFAULT: Duration = Duration::from_secs(15);
/// How much longer than the pause the command's session lasts.
const SESSION_MARGIN: Duration = Duration::from_secs(2);
/// How long a connection to an old server may be counted before it is taken for a direct client.
const DIRECT_CLIENT_GRACE: Duration = Duration::from_secs(1);
/// How long the nodes may take to convert the tree and elect a leader.
const START_TIMEOUT: Duration = Duration::from_secs(300);
const RESTART_ADVICE: &str = "To complete the promotion, keep the new nodes running and run `zoolog fence` on each stopped old \
    server. To cancel it, run `zoolog fence --remove` there and start the old servers again";
/// ZooKeeper's permission bits.
const CREATE: i32 = 4;
const READ_WRITE: i32 = 3;

/// The arguments of `migration promote`.
#[derive(Clone, Debug, clap::Args)]
#[command(
    after_help = "Start `zoolog fence` on each old host first. --zk must list the plaintext client port of every new voter. The TLS and authentication options apply to the old servers."
)]
pub(crate) struct Promote {
    /// A shell command that stops the old servers; without it, stop them when prompted
    #[arg(long, value_name = "COMMAND")]
    stop_command: Option<String>,
    /// Aborts if a majority of the old voters is not stopped and fenced after this time [default: half of the shortest session timeout, at most 15]
    #[arg(long, value_name = "SECONDS", value_parser = crate::units::seconds(1..=SECONDS_MAX))]
    max_pause: Option<u64>,
}

/// What a new node responds to `srvr`.
enum NodeState {
    Following(RelayReport, String),
    /// It has started with a znode log.
    Started {
        is_serving: bool,
    },
    Unknown(String),
}

/// The new nodes and the old servers.
struct Servers {
    nodes: Vec<Address>,
    old: Ensemble,
    /// For the old servers.
    access: Access<ZooKeeperLogin>,
}

/// A promotion while its znode exists.
struct Attempt<'a> {
    servers: &'a Servers,
    session: ZooKeeper,
    /// The old server that the session is connected to.
    server: &'a Address,
    id: i64,
    deadline: Instant,
    /// The earliest time at which the session can expire.
    expiry: Instant,
}

impl Promote {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (nodes, mut access) = context.entry()?;
        access.timeout = access.timeout.min(SRVR_TIMEOUT);
        let old = Ensemble { servers: Vec::new(), chroot: String::new() };
        let mut servers = Servers { nodes: nodes.servers, old, access };
        let states = servers.node_states().await;
        if states.iter().all(|state| matches!(state, NodeState::Started { is_serving: true })) {
            return out.done("The nodes already serve their clients themselves", &json!({"promoted": true}));
        }
        let reports = require_relaying(&servers.nodes, states)?;
        let old = reports
            .iter()
            .flat_map(|it| if servers.access.tls.is_some() { &it.secure_servers } else { &it.servers });
        servers.old.servers = old.cloned().collect::<std::collections::BTreeSet<_>>().into_iter().collect();
        if servers.old.servers.is_empty() {
            return Err(Failure::Usage("the nodes relay no TLS port; omit the TLS options".to_owned()));
        }
        servers
            .require_no_direct_clients(0)
            .await
            .map_err(|reason| Failure::Failed(format!("{reason}. Nothing was changed")))?;

        let shortest = reports.iter().map(|it| it.shortest_session_ms).filter(|ms| *ms > 0).min();
        let shortest = shortest.map(|ms| Duration::from_millis(ms.into()));
        let default = shortest.map_or(MAX_PAUSE_DEFAULT, |shortest| MAX_PAUSE_DEFAULT.min(shortest / 2));
        let max_pause = self.max_pause.map_or(default, Duration::from_secs);
        if let Some(shortest) = shortest.filter(|shortest| max_pause >= *shortest) {
            warn(format!(
                "clients may abandon their sessions after {shortest:?}, which is within --max-pause"
            ));
        }
        let started = Instant::now();
        let mut attempt = Attempt::begin(&servers, max_pause).await?;
        let mut stopping = None;
        let outcome = attempt.drive(self.stop_command.as_deref(), &mut stopping).await;
        if let Err(reason) = outcome {
            // The command must not stop the old servers after the relays have opened again.
            let has_started = stopping.is_some();
            if let Some(mut child) = stopping.take() {
                let _may_have_exited = kill_process_group(Pid::from_child(&child), Signal::KILL);
                let _reaped = child.wait();
            }
            attempt.abort(&reason, has_started).await?;
            warn(format!("it was too late to abort the promotion, although {reason}"));
        }
        note("a majority of the old voters is fenced; waiting for the new nodes");
        servers.until_serving(reports[0].voters.len()).await?;
        let pause_ms = started.elapsed().as_millis() as u64;
        if let Some(status) =
            stopping.and_then(|mut child| child.wait().ok()).filter(|status| !status.success())
        {
            warn(format!("the stop command has failed ({status})"));
        }
        note(
            "stop the remaining old servers and `zoolog fence`; uninstall Apache ZooKeeper before you delete its directories",
        );
        out.done(
            &format!("Promoted the new nodes after a pause of {pause_ms} ms"),
            &json!({"promoted": true, "pause_ms": pause_ms}),
        )
    }
}

/// The reports of the nodes, if all voters are among them and can be promoted.
fn require_relaying(nodes: &[Address], states: Vec<NodeState>) -> Result<Vec<RelayReport>, Failure> {
    let mut reports = Vec::new();
    for (node, state) in nodes.iter().zip(states) {
        let problem = match state {
            NodeState::Following(report, _) if report.state == RelayState::Relaying => {
                reports.push(report);
                continue;
            }
            NodeState::Following(_, stage) => format!("its stage is {stage}"),
            NodeState::Started { .. } => {
                "it does not follow an ensemble; see `zoolog serve --follow`".to_owned()
            }
            NodeState::Unknown(reason) => reason,
        };
        return Err(Failure::Failed(format!("{node} cannot be promoted: {problem}")));
    }
    let voters = reports.first().map(|it| it.voters.clone()).unwrap_or_default();
    if let Some(other) = reports.iter().find(|it| it.voters != voters) {
        return Err(Failure::Failed(format!(
            "node {} is configured with different voters than the others",
            other.node_id
        )));
    }
    match voters.iter().find(|id| reports.iter().filter(|it| it.node_id == **id).count() != 1) {
        None if !reports.is_empty() => Ok(reports),
        _ => Err(Failure::Usage(format!("--zk must list each new voter once: nodes {}", listed(&voters)))),
    }
}

impl Servers {
    async fn node_states(&self) -> Vec<NodeState> {
        let plaintext = Access { tls: None, login: None, timeout: SRVR_TIMEOUT };
        let responses =
            join_all(self.nodes.iter().map(|node| four_letter_command(node, &plaintext, "srvr"))).await;
        let state = |response: Result<String, Error>| match response {
            Err(error) => NodeState::Unknown(error.to_string()),
            Ok(text) => match (RelayReport::find(&text), field(&text, "Zookeeper version")) {
                (Some(report), _) => NodeState::Following(
                    report,
                    field(&text, "Migration stage").unwrap_or_default().to_owned(),
                ),
                (None, Some(version)) if version.contains("zoolog") => {
                    NodeState::Started { is_serving: true }
                }
                (None, None) if text.contains("not currently serving") => {
                    NodeState::Started { is_serving: false }
                }
                _ => NodeState::Unknown("it is not the plaintext client port of a Zoolog node".to_owned()),
            },
        };
        responses.into_iter().map(state).collect()
    }

    /// Fails unless the old servers have only relayed connections and `own` connections of this command.
    async fn require_no_direct_clients(&self, own: usize) -> Result<(), String> {
        let deadline = Instant::now() + DIRECT_CLIENT_GRACE;
        loop {
            let relayed = |state: &NodeState| match state {
                NodeState::Following(report, _) => report.connections,
                _ => 0,
            };
            let expected = own + self.node_states().await.iter().map(relayed).sum::<usize>();
            let counts = join_all(self.old.servers.iter().map(|server| self.connections(server))).await;
            let counts = counts.into_iter().collect::<Result<Vec<_>, _>>()?;
            let direct = counts.iter().sum::<usize>().saturating_sub(expected);
            if direct == 0 {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let used = self.old.servers.iter().zip(counts).filter(|(_, count)| *count > 0);
                return Err(format!(
                    "the old servers have {}; find the clients with the `cons` command on {}, and point them to the new nodes only",
                    counted(direct, "direct connection"),
                    listed(used.map(|(server, _)| server))
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The client connections of an old server, without the one that requests them.
    async fn connections(&self, server: &Address) -> Result<usize, String> {
        let unknown = |reason: &str| {
            format!(
                "cannot count the clients of {server}: {reason}. If it is permanently down, remove it from --relay-to"
            )
        };
        match four_letter_command(server, &self.access, "srvr").await {
            Ok(text) if text.contains("not currently serving") => Ok(0),
            Ok(text) => {
                let count = field(&text, "Connections").and_then(|count| count.parse::<usize>().ok());
                count
                    .map(|count| count.saturating_sub(1))
                    .ok_or_else(|| unknown("unexpected response to srvr"))
            }
            Err(Error::Unreachable { reason, .. }) if reason.contains("refused") => Ok(0),
            Err(error) => Err(unknown(&error.to_string())),
        }
    }

    async fn until_serving(&self, voters: usize) -> Result<(), Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let states = self.node_states().await;
            if states.iter().filter(|state| matches!(state, NodeState::Started { is_serving: true })).count()
                > voters / 2
            {
                return Ok(());
            }
            let is_blocked = |state: &&NodeState| matches!(state, NodeState::Following(it, _) if it.state == RelayState::Blocked);
            if Instant::now() >= deadline
                || states.len() - states.iter().filter(is_blocked).count() <= voters / 2
            {
                return Err(Failure::Failed(format!(
                    "no majority of the new nodes serves; see their logs. {RESTART_ADVICE}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl<'a> Attempt<'a> {
    /// Creates the znode, which closes the relays.
    async fn begin(servers: &'a Servers, max_pause: Duration) -> Result<Attempt<'a>, Failure> {
        let timeout_ms = (max_pause + SESSION_MARGIN).as_millis() as i32;
        let mut connected = Err(Error::Missing("old server".to_owned()));
        for server in &servers.old.servers {
            let (one, opened) =
                (Ensemble { servers: vec![server.clone()], chroot: String::new() }, Instant::now());
            let session = ZooKeeper::connect_with_timeout(&one, &servers.access, timeout_ms).await;
            connected = session.map(|session| (session, server, opened));
            if connected.is_ok() {
                break;
            }
        }
        let (mut session, server, opened) = connected?;
        // The client rounds the timeout up.
        let granted = session.session_timeout().saturating_sub(Duration::from_millis(3));
        let limit = granted.saturating_sub(SESSION_MARGIN).max(granted / 2);
        if limit + POLL_INTERVAL < max_pause {
            warn(format!(
                "maxSessionTimeout of the old servers limits the pause to {} s",
                limit.as_secs_f64().round()
            ));
        }
        let created = create_znode(&mut session, servers.access.login.is_some()).await;
        match created {
            Ok(id) => Ok(Attempt {
                servers,
                session,
                server,
                id,
                deadline: opened + max_pause.min(limit),
                expiry: opened + granted,
            }),
            Err(error) => {
                session.close().await;
                Err(Failure::Failed(format!("cannot start the promotion in the old ensemble: {error}")))
            }
        }
    }

    /// Returns once a node converts. An error is the reason to abort.
    async fn drive(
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
            if states.iter().any(has_converted) {
                return Ok(());
            }
            // A single sample can be a health check.
            if let Some(server) = with_clients.iter().find(|server| had_clients.contains(*server)) {
                return Err(format!("a client has connected directly to {server}"));
            }
            had_clients = with_clients;
            for (node, state) in self.servers.nodes.iter().zip(&states) {
                if let NodeState::Following(RelayReport { state: RelayState::Blocked, .. }, stage) = state {
                    return Err(format!("{node} is {stage}"));
                }
            }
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
    async fn abort(mut self, reason: &str, has_started_stop_command: bool) -> Result<(), Failure> {
        let (servers, session) = (self.servers, &mut self.session);
        let converted = async {
            while !servers.node_states().await.iter().any(has_converted) {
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
        tokio::select! {
            () = converted => return Ok(()),
            result = timeout(remaining + SRVR_TIMEOUT, written) => if result.is_err() {
                return Err(Failure::Failed(format!("{reason}, and the old ensemble does not accept the abort. {RESTART_ADVICE}")));
            },
        }
        if self.servers.node_states().await.iter().any(has_converted) {
            return Ok(());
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

    /// The old servers that have a connection other than this command's. Those that do not respond are being stopped.
    async fn servers_with_clients(&self) -> Vec<&'a Address> {
        let old = &self.servers.old.servers;
        let counts = join_all(old.iter().map(|server| self.servers.connections(server))).await;
        let has_clients = |(server, count): &(&Address, Result<usize, String>)| {
            count.as_ref().is_ok_and(|count| *count > usize::from(*server == self.server))
        };
        old.iter().zip(counts).filter(has_clients).map(|(server, _)| server).collect()
    }

    /// Waits until every node has this state in this attempt. An error comes only at the deadline.
    async fn until_all(&self, expected: RelayState, deadline: Instant) -> Result<(), String> {
        loop {
            let states = self.servers.node_states().await;
            let problem = self.servers.nodes.iter().zip(states).find_map(|(node, state)| match state {
                NodeState::Following(report, _) if (report.attempt, report.state) == (self.id, expected) => {
                    None
                }
                NodeState::Following(_, stage) => Some(format!("the stage of {node} is {stage}")),
                NodeState::Started { .. } => Some(format!("{node} has stopped following")),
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

fn has_converted(state: &NodeState) -> bool {
    match state {
        NodeState::Following(report, _) => report.state == RelayState::Converting,
        NodeState::Started { .. } => true,
        NodeState::Unknown(_) => false,
    }
}

fn field<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}
