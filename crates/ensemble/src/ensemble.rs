//! The handle that the doors, the controller and the broker hold: sessions, writes in order, reads at one moment.
use crate::config::EnsembleConfig;
use crate::core::Core;
use crate::metrics::Metrics;
use crate::state::{
    Completion, Identities, LeftBehind, OpResult, Outcome, ReadView, Refusal, SessionIds, Subscriber,
    WatcherId, Watches,
};
use base::World;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::sync::{oneshot, watch};
use tree::{AuthId, Op, Request, SessionId, Zxid};

/// A running node of the ensemble. Cheap to clone.
#[derive(Clone)]
pub struct Ensemble {
    pub(crate) core: Arc<Core>,
    pub(crate) ids: Arc<SessionIds>,
}

/// How often a client's session is opened under another id because the last one was taken.
const IDS_TRIED_MAX: usize = 100;

/// What a client asks for when it connects.
#[derive(Clone, Debug)]
pub struct ConnectParams {
    /// The session to attach to; 0 asks for a new one.
    pub session: SessionId,
    /// The password of the session to attach to.
    pub password: Vec<u8>,
    /// The timeout that the client wants.
    pub timeout_ms: i32,
    /// The last transaction that the client has seen.
    pub last_zxid_seen: Zxid,
}

/// A client's session, attached to one connection.
pub struct Connected {
    /// The handle of the connection; dropping it detaches.
    pub session: Session,
    /// The password by which the client can attach again.
    pub password: [u8; 16],
    /// The timeout as negotiated.
    pub timeout_ms: i32,
}

/// Why a client can't connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// No such session, or a wrong password: the client gets a response with timeout 0 (reference 3.18).
    #[error("the session has expired or its password is wrong")]
    Expired,
    /// The client has seen later transactions of this ensemble than this node: its socket is dropped (reference 3.17).
    #[error("the client has seen a later transaction than this node has")]
    AheadOfServer,
    /// The node can't open sessions at the moment.
    #[error("the node is not currently serving requests")]
    NotServing,
}

/// What a node is in the ensemble, in ZooKeeper's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The only node.
    Standalone,
    /// It sequences writes.
    Leader,
    /// It votes and follows.
    Follower,
    /// It follows.
    Observer,
}

/// Figures of a node for `srvr`, `mntr` and metrics.
#[derive(Clone, Debug)]
pub struct Status {
    /// Its part.
    pub mode: Mode,
    /// The quorum's epoch.
    pub epoch: i32,
    /// How many nodes have a vote.
    pub voters: usize,
    /// The last applied transaction.
    pub last_zxid: Zxid,
    /// How many znodes there are, the root included.
    pub znodes: usize,
    /// How many of them are ephemeral.
    pub ephemerals: usize,
    /// Paths and data in bytes.
    pub data_bytes: u64,
    /// How many watches clients have set; see [`Watches::of_clients`].
    pub watches: usize,
    /// How many sessions clients have; those that nodes opened for themselves don't count.
    pub sessions: usize,
    /// How many more are known to this node alone (`localSessionsEnabled`).
    pub local_sessions: usize,
    /// How many writes wait for their answer.
    pub outstanding: usize,
    /// How many transactions were applied since the start.
    pub applied: u64,
}

impl Ensemble {
    pub(crate) fn over(core: Arc<Core>) -> Ensemble {
        let ids = Arc::new(SessionIds::new(core.config.node_id, core.world.clock.wall_ms()));
        Ensemble { core, ids }
    }

    /// The settings that the node was started with.
    pub fn config(&self) -> &EnsembleConfig {
        &self.core.config
    }

    /// The node's outside world.
    pub fn world(&self) -> &World {
        &self.core.world
    }

    /// Runs `read` under the tree's read lock. Whatever it puts into an outbox is in the order of the log with watch events.
    /// It must be short and must not call the ensemble.
    pub fn read<R>(&self, read: impl FnOnce(&ReadView<'_>) -> R) -> R {
        read(&self.core.state.read().view())
    }

    /// Opens a session or attaches to one. The connection before is told that the session has moved.
    pub async fn connect(
        &self,
        params: ConnectParams,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        if !self.core.order.service().is_on() {
            return Err(ConnectError::NotServing);
        }
        let seen = params.last_zxid_seen;
        let is_ahead = seen > self.core.state.read().last_zxid();
        if is_ahead && !self.may_be_a_stranger(&params) {
            return Err(ConnectError::AheadOfServer);
        }
        if params.session.0 == 0 {
            return self.open(params.timeout_ms, subscriber).await;
        }
        if let Some(connected) = self.attach_here(&params, subscriber.clone()) {
            return Ok(connected);
        }
        let attached = self.attach(params, subscriber).await;
        if is_ahead && matches!(attached, Err(ConnectError::Expired)) {
            tracing::info!(%seen, "expiring a session that belongs to another ensemble or predates a data loss");
        }
        attached
    }

    /// Whether a client that has seen more than this server may have seen it in another ensemble. No server of this one would ever come as far,
    /// so that it would be sent on and on. The leader knows whether its session is open; if it is, the tree comes as far as the leader's first.
    fn may_be_a_stranger(&self, params: &ConnectParams) -> bool {
        let digest: tree::PasswordDigest = Sha256::digest(&params.password).into();
        let reading = self.core.state.read();
        let known = reading.tree.session(params.session);
        params.session.0 != 0 && known.is_none_or(|known| known.password_sha256 != digest)
    }

    /// Lets a client read this server's tree while nobody leads who could give it a session. What it gets is known nowhere else, and nothing can
    /// be written with it. Only a local session needs no leader: it is opened as ever, and lives on.
    pub fn visit(
        &self,
        params: ConnectParams,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        let (last_zxid, known) = self.read(|view| {
            let known = view.tree().session(params.session).map(|session| session.password_sha256);
            (view.last_zxid(), known)
        });
        if params.last_zxid_seen > last_zxid {
            return Err(ConnectError::AheadOfServer);
        }
        if let Some(connected) = self.attach_here(&params, subscriber.clone()) {
            return Ok(connected);
        }
        let (id, password) = match params.session {
            SessionId(0) if self.keeps_sessions() => {
                return self.open_here(self.negotiated(params.timeout_ms), subscriber);
            }
            SessionId(0) => (self.next_id(), self.core.world.random.bytes16()),
            id if known == Some(Sha256::digest(&params.password).into()) => {
                (id, params.password.as_slice().try_into().map_err(|_| ConnectError::Expired)?)
            }
            _ => return Err(ConnectError::Expired),
        };
        let watcher = self.core.state.visit(subscriber);
        let session = Session { id, watcher, core: self.core.clone() };
        Ok(Connected { session, password, timeout_ms: self.negotiated(params.timeout_ms) })
    }

    async fn open(
        &self,
        timeout_ms: i32,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        let timeout_ms = self.negotiated(timeout_ms);
        if self.keeps_sessions() {
            return self.open_here(timeout_ms, subscriber);
        }
        for _ in 0..IDS_TRIED_MAX {
            match self.open_as(self.next_id(), timeout_ms, subscriber.clone()).await {
                Err(Refusal::Tree(_)) => self.ids.skip(),
                opened => return opened.map_err(|_| ConnectError::NotServing),
            }
        }
        Err(ConnectError::NotServing)
    }

    /// Opens a session that only this node knows.
    fn open_here(&self, timeout_ms: i32, subscriber: Arc<dyn Subscriber>) -> Result<Connected, ConnectError> {
        let mut id = self.next_id();
        while self.read(|view| view.tree().session(id).is_some()) {
            self.ids.skip();
            id = self.next_id();
        }
        let password = self.core.new_password(id);
        let watcher = self.core.state.open_here(id, timeout_ms, Sha256::digest(password).into(), subscriber);
        let session = Session { id, watcher: watcher.ok_or(ConnectError::Expired)?, core: self.core.clone() };
        Ok(Connected { session, password, timeout_ms })
    }

    /// Attaches to a session that only this node knows, if it is one.
    fn attach_here(&self, params: &ConnectParams, subscriber: Arc<dyn Subscriber>) -> Option<Connected> {
        if !self.keeps_sessions() {
            return None;
        }
        let password: [u8; 16] = params.password.as_slice().try_into().ok()?;
        let (id, timeout_ms) = (params.session, self.negotiated(params.timeout_ms));
        let digest = Sha256::digest(password).into();
        let watcher = self.core.state.attach_here(id, timeout_ms, &digest, subscriber)?;
        let session = Session { id, watcher, core: self.core.clone() };
        Some(Connected { session, password, timeout_ms })
    }

    /// Whether a new session is known to this node alone.
    pub fn keeps_sessions(&self) -> bool {
        self.core.state.keeps_sessions
    }

    /// The timeout that a client gets who asks for this one.
    fn negotiated(&self, timeout_ms: i32) -> i32 {
        let config = &self.core.config;
        timeout_ms.clamp(config.session_timeout_min_ms, config.session_timeout_max_ms)
    }

    /// Opens a session with this id; the tree refuses one that is open.
    pub(crate) async fn open_as(
        &self,
        id: SessionId,
        timeout_ms: i32,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, Refusal> {
        let password = self.core.new_password(id);
        let password_sha256 = Sha256::digest(password).into();
        let request = Request::OpenSession { id, timeout_ms, password_sha256 };
        self.write(None, &[], request).await?;
        // It has ended already; the client tries again.
        let session = self.attach_connection(id, subscriber).ok_or(Refusal::NotServing)?;
        Ok(Connected { session, password, timeout_ms })
    }

    /// Attaches to a session that may have been opened at any node: the leader knows whether it still lives, and hears of its move.
    async fn attach(
        &self,
        params: ConnectParams,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        let digest: tree::PasswordDigest = Sha256::digest(&params.password).into();
        let password: [u8; 16] = params.password.as_slice().try_into().map_err(|_| ConnectError::Expired)?;
        let (send, answer) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // Nobody waits any more if the client has gone.
            let _gone = send.send(outcome);
        });
        // The connection before ends first: nothing of it may come behind what this one waits for.
        self.core.state.let_go(params.session, &digest);
        self.core.order.attach(&self.core.state, params.session, digest, done);
        match answer.await.map_err(|_| ConnectError::NotServing)?.result {
            Ok(_) => {}
            Err(Refusal::NotServing) => return Err(ConnectError::NotServing),
            Err(Refusal::Tree(_) | Refusal::SessionMoved) => return Err(ConnectError::Expired),
        }
        let known_ms = self
            .read(|view| {
                let session = view.tree().session(params.session)?;
                (session.password_sha256 == digest).then_some(session.timeout_ms)
            })
            .ok_or(ConnectError::Expired)?;
        // As in ZooKeeper, what counts is what the client asks for now and what this server allows now.
        let timeout_ms = self.negotiated(params.timeout_ms);
        if timeout_ms != known_ms {
            let request = Request::RenewSession { id: params.session, timeout_ms };
            self.write(None, &[], request).await.map_err(|refusal| match refusal {
                Refusal::Tree(_) => ConnectError::Expired,
                Refusal::SessionMoved | Refusal::NotServing => ConnectError::NotServing,
            })?;
        }
        let session = self.attach_connection(params.session, subscriber).ok_or(ConnectError::Expired)?;
        Ok(Connected { session, password, timeout_ms })
    }

    fn attach_connection(&self, id: SessionId, subscriber: Arc<dyn Subscriber>) -> Option<Session> {
        let watcher = self.core.state.attach(id, subscriber)?;
        Some(Session { id, watcher, core: self.core.clone() })
    }

    /// The id for the next client's session.
    fn next_id(&self) -> SessionId {
        self.ids.next(&*self.core.world.random)
    }

    /// Submits a write and waits for its answer.
    pub async fn write(
        &self,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
    ) -> Result<(Zxid, Vec<OpResult>), Refusal> {
        self.core.write(session, auth, request).await
    }

    /// Ends a session on the server's own account.
    pub async fn close_session(&self, id: SessionId) -> Result<(), Refusal> {
        self.core.state.mark_closing(id);
        self.write(None, &[], Request::CloseSession { id }).await.map(|_| ())
    }

    /// Waits until the node takes writes; an error says why it never will.
    pub async fn serving(&self) -> Result<(), String> {
        let mut serving = self.core.order.service().subscribe();
        let mut failure = self.core.failure();
        loop {
            if let Some(reason) = failure.borrow_and_update().clone() {
                return Err(reason);
            }
            if *serving.borrow_and_update() {
                return Ok(());
            }
            tokio::select! {
                _ = serving.changed() => {}
                _ = failure.changed() => {}
            }
        }
    }

    /// Changes to the reason when the node must stop.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.core.failure()
    }

    /// Whether the node has failed because its log lost against the leader's. It recovers by itself if it is started again.
    pub fn must_restart(&self) -> bool {
        self.core.log.is_abandoned()
    }

    /// The node's figures.
    pub fn status(&self) -> Status {
        let standing = self.core.replica.standing();
        let outstanding = self.core.order.outstanding();
        let figures = self.core.state.figures();
        Status {
            mode: self.mode(standing.role),
            epoch: standing.epoch,
            voters: standing.voters,
            last_zxid: figures.last_zxid,
            znodes: figures.znodes,
            ephemerals: figures.ephemerals,
            data_bytes: figures.data_bytes,
            watches: figures.watches,
            sessions: figures.sessions,
            local_sessions: figures.local_sessions,
            outstanding,
            applied: figures.applied,
        }
    }

    /// This node's part, and how many nodes have a vote.
    pub fn standing(&self) -> (Mode, usize) {
        let standing = self.core.replica.standing();
        (self.mode(standing.role), standing.voters)
    }

    /// What the node measures of its own work.
    pub fn measures(&self) -> &Metrics {
        self.core.measures()
    }

    /// For how long this node has led, if it does, in milliseconds.
    pub fn led_for_ms(&self) -> u64 {
        self.core.measures().led_for_ms(self.core.world.clock.monotonic_ms())
    }

    /// For how many places of the log `sync`s wait that this leader knows of.
    pub fn pending_syncs(&self) -> usize {
        self.core.order.pending_syncs(&self.core.state)
    }

    /// In ZooKeeper's words: a voter that doesn't lead is a follower, also while there is no leader to follow.
    fn mode(&self, role: quorum::RoleName) -> Mode {
        match role {
            _ if self.core.replica.is_alone() => Mode::Standalone,
            quorum::RoleName::Leader => Mode::Leader,
            quorum::RoleName::Observer => Mode::Observer,
            _ => Mode::Follower,
        }
    }

    /// How many writes wait for their answer, for a door's backpressure.
    pub fn outstanding(&self) -> usize {
        self.core.order.outstanding()
    }

    /// The watch table, for `wchs`, `wchc` and `wchp`.
    pub fn with_watches<R>(&self, look: impl FnOnce(&Watches) -> R) -> R {
        self.core.state.with_watches(look)
    }

    /// Has the node tell, while it leads, which ephemeral znodes go with their sessions. Only the first who asks is told.
    pub fn tell_left_behind(&self, tell: LeftBehind) {
        self.core.state.tell_left_behind(tell);
    }

    /// Sessions of clients by the (monotonic) time at which they are looked at next, for `dump`.
    pub fn sessions_by_expiry(&self) -> Vec<(u64, Vec<SessionId>)> {
        self.core.state.sessions_by_expiry()
    }

    /// The same of those that only this node knows; `None` if it keeps none.
    pub fn local_sessions_by_expiry(&self) -> Option<Vec<(u64, Vec<SessionId>)>> {
        self.core.state.local_sessions_by_expiry()
    }
}

/// Whether a request needs a session that the log knows.
fn creates_ephemeral(request: &Request) -> bool {
    let is_ephemeral = |op: &Op| op.as_create().is_some_and(|create| create.mode.is_ephemeral());
    match request {
        Request::Op(op) => is_ephemeral(op),
        Request::Multi(ops) => ops.iter().any(is_ephemeral),
        _ => false,
    }
}

/// A connection's hold on its session. Dropping it detaches the connection; the session lives on until its timeout.
pub struct Session {
    id: SessionId,
    watcher: WatcherId,
    core: Arc<Core>,
}

impl Session {
    /// The session's id.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// The connection's place in the watch table.
    pub fn watcher(&self) -> WatcherId {
        self.watcher
    }

    /// Says that the client was heard of, for whose subscriber doesn't ([`Subscriber::heard_ms`]).
    pub fn touch(&self) {
        self.core.state.touch(self.id);
    }

    /// Submits a write. `done` is called in the order of submission, under the tree's lock.
    pub fn submit(&self, auth: &[AuthId], request: Request, done: Completion) {
        self.submit_all(&Arc::new(auth.to_vec()), vec![(request, done)]);
    }

    /// The same for writes that follow each other, which costs less than one by one. Each is a transaction of its own.
    pub fn submit_all(&self, auth: &Identities, writes: Vec<(Request, Completion)>) {
        let core = &self.core;
        if core.config.upgrades_local_sessions && writes.iter().any(|(request, _)| creates_ephemeral(request))
        {
            core.upgrade(self.id, self.watcher);
        }
        core.go_on(core.order.submit_from(&core.state, (self.id, self.watcher), auth, writes));
    }

    /// Submits several operations as one transaction.
    pub fn submit_multi(&self, auth: &[AuthId], ops: Vec<Op>, done: Completion) {
        self.submit(auth, Request::Multi(ops), done);
    }

    /// Calls back once everything that was submitted to the leader before is applied here (sync).
    pub fn sync(&self, done: Completion) {
        self.core.order.sync(&self.core.state, done);
    }

    /// Submits the end of the session; its ephemerals go with it.
    pub fn close(&self, done: Completion) {
        if self.core.state.end_here(self.id) {
            return self.core.order.sync(&self.core.state, done);
        }
        self.core.state.mark_closing(self.id);
        self.core.submit(Some(self.id), &[], Request::CloseSession { id: self.id }, done);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.core.state.detach(self.id, self.watcher);
    }
}
