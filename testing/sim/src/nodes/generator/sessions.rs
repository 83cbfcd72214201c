//! ZooKeeper clients with an ephemeral znode each, which must exist exactly as long as their sessions.
use super::balancing::POLL_MS;
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::model::{Check, Finding};
use super::simulation::{Ended, Simulation, run_in};
use super::znodes::{creation, identities};
use ensemble::{
    Closed, ConnectError, ConnectParams, Connected, Ensemble, Identities, Subscriber, WatchEvent,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tree::{CreateMode, Request, SessionId, Zxid};

const PREFIX: &str = "/app-session-";
const TIMEOUT_MS: i32 = 2_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(400);

/// A client's connection.
#[derive(Default)]
struct Connection {
    is_closed: AtomicBool,
}

impl Subscriber for Connection {
    fn identities(&self) -> Identities {
        identities()
    }

    fn event(&self, _: &WatchEvent) {}

    fn closed(&self, _: Closed) {
        self.is_closed.store(true, Relaxed);
    }
}

fn connect_params(session: SessionId, password: Vec<u8>) -> ConnectParams {
    ConnectParams { session, password, timeout_ms: TIMEOUT_MS, last_zxid_seen: Zxid(0) }
}

/// Attaches the session to a new connection to the same node. Gives up if it has expired, or after its timeout.
async fn reconnect(ensemble: &Ensemble, closed: &Connected) -> Option<(Connected, Arc<Connection>)> {
    let attempts = async {
        loop {
            let connection = Arc::new(Connection::default());
            let params = connect_params(closed.session.id(), closed.password.to_vec());
            match ensemble.connect(params, connection.clone()).await {
                Ok(connected) => return Some((connected, connection)),
                Err(ConnectError::Expired) => return None,
                Err(_) => tokio::time::sleep(HEARTBEAT_INTERVAL).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_millis(TIMEOUT_MS as u64), attempts).await.ok()?
}

pub(super) struct Session {
    path: String,
    cluster: usize,
    /// It exists while the client sends heartbeats.
    heartbeats: Weak<()>,
    /// The client's first connection.
    connection: Arc<Connection>,
    /// Since when the session must last, unless a fault has followed.
    pub(super) since_ms: Option<u64>,
}

impl Simulation {
    /// Without a fault, the client retries, because a leader that is draining or in maintenance can resign during a request.
    pub(super) fn open_session(&mut self, node: usize, abandons: bool) -> Outcome {
        let (cluster, end_ms) = (node / self.setup.nodes, self.hosts.now_ms + PROGRESS_MS);
        if self.serving(node).is_none() || cluster != self.active || !self.has_znodes() {
            return skipped();
        }
        while !self.try_open_session(node, abandons)? {
            if self.is_calm(cluster) && self.hosts.now_ms >= end_ms {
                self.report(Check::NoProgress, format!("without any fault, node {node} opens no session"));
            }
            if !self.is_calm(cluster) || self.hosts.now_ms >= end_ms {
                return Ok(format!("node {node} does not accept it"));
            }
            self.wait(POLL_MS)?;
        }
        done(cluster)
    }

    fn try_open_session(&mut self, node: usize, abandons: bool) -> Result<bool, Ended> {
        let cluster = node / self.setup.nodes;
        let found = self.serving(node).and_then(|process| Some((process, process.ensemble()?)));
        let Some((process, ensemble)) = found else { return Ok(false) };
        let (path, heartbeats) = (format!("{PREFIX}{}", self.model.borrow_mut().next_id()), Arc::new(()));
        let request = Request::Op(creation(&path, None, CreateMode::Ephemeral));
        let mut connection = Arc::new(Connection::default());
        let mut session = Session {
            path,
            cluster,
            heartbeats: Arc::downgrade(&heartbeats),
            connection: connection.clone(),
            since_ms: None,
        };
        let opening = run_in(process, ATTEMPT_MS, async move {
            let params = connect_params(SessionId(0), Vec::new());
            let mut connected = ensemble.connect(params, connection.clone()).await.ok()?;
            ensemble.write(Some(connected.session.id()), &identities(), request).await.ok()?;
            drop(tokio::spawn(async move {
                let _heartbeats = heartbeats;
                if abandons {
                    return;
                }
                loop {
                    if connection.is_closed.load(Relaxed) {
                        let Some(again) = reconnect(&ensemble, &connected).await else { return };
                        (connected, connection) = again;
                    }
                    connected.session.touch();
                    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                }
            }));
            Some(())
        });
        let is_open = self.complete(opening)?.flatten().is_some();
        session.since_ms = (is_open && !abandons).then_some(self.hosts.now_ms);
        self.sessions.push(session);
        Ok(is_open)
    }

    /// The ephemeral znodes on a node.
    fn ephemerals_at(&self, node: usize) -> Vec<String> {
        let paths = |tree: &tree::Tree| -> Vec<String> {
            let children = tree.get("/").into_iter().flat_map(|root| root.child_nodes());
            children.map(|it| it.path().to_string()).filter(|path| path.starts_with(PREFIX)).collect()
        };
        let ensemble = self.serving(node).and_then(|process| process.ensemble());
        ensemble.map(|it| it.read(|view| paths(view.tree()))).unwrap_or_default()
    }

    /// A session that has met no fault still has its znode and its connection.
    pub(super) fn judge_live_sessions(&self, cluster: usize) -> Option<Finding> {
        let calm_ms = self.clusters[cluster].calm_since_ms?;
        let live = |it: &&Session| it.cluster == cluster && it.since_ms.is_some_and(|ms| ms >= calm_ms);
        let lost = self.hosts.nodes_of(cluster).find_map(|node| {
            let paths = self.ephemerals_at(node);
            let lost = self.sessions.iter().filter(live).find(|it| !paths.contains(&it.path))?;
            Some((
                Check::ZnodeLost,
                format!("node {node} lacks {}, whose client sends heartbeats", lost.path),
            ))
        });
        lost.or_else(|| {
            let closed =
                self.sessions.iter().filter(live).find(|it| it.connection.is_closed.load(Relaxed))?;
            Some((
                Check::ClientDisrupted,
                format!("without any fault, the client of {} was disconnected", closed.path),
            ))
        })
    }

    /// An ephemeral znode whose client is gone, or uses the other cluster.
    pub(super) fn judge_ended_sessions(&self, cluster: usize) -> Option<Finding> {
        let is_owned = |path: &String| {
            self.sessions
                .iter()
                .any(|it| (&it.path, it.cluster) == (path, cluster) && it.heartbeats.strong_count() > 0)
        };
        let path = self
            .hosts
            .nodes_of(cluster)
            .flat_map(|node| self.ephemerals_at(node))
            .find(|it| !is_owned(it))?;
        Some((Check::NotDeleted, format!("{path} outlasts its session")))
    }
}
