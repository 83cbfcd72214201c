//! The API used by the front ends, the controller and the broker: sessions, ordered writes and consistent reads.
use crate::config::EnsembleConfig;
use crate::core::Core;
use crate::metrics::Metrics;
use crate::state::{
    Completion, EphemeralListener, Identities, OpResult, Outcome, ReadView, Refusal, SessionIds, Subscriber,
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

/// How many session IDs are tried for a new session if they are already in use.
const IDS_TRIED_MAX: usize = 100;

/// The parameters of a client's connect request.
#[derive(Clone, Debug)]
pub struct ConnectParams {
    /// The session to attach to, or 0 for a new session.
    pub session: SessionId,
    /// The password of the session to attach to.
    pub password: Vec<u8>,
    /// The session timeout that the client requests.
    pub timeout_ms: i32,
    /// The last transaction that the client has seen.
    pub last_zxid_seen: Zxid,
}

/// A client's session, attached to one connection.
pub struct Connected {
    /// The handle of the connection; dropping it detaches.
    pub session: Session,
    /// The password that the client needs to reconnect.
    pub password: [u8; 16],
    /// The timeout as negotiated.
    pub timeout_ms: i32,
}

/// Why a client can't connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The session does not exist or the password is wrong. The client gets a response with timeout 0.
    #[error("the session has expired or its password is wrong")]
    Expired,
    /// The client has seen a later zxid of this ensemble than this node has. Its connection is closed without a response.
    #[error("the client has seen a later transaction than this node has")]
    AheadOfServer,
    /// The node can't open sessions at the moment.
    #[error("the node is not currently serving requests")]
    NotServing,
}

/// A node's role, in ZooKeeper's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The only node.
    Standalone,
    /// The voter that sequences writes.
    Leader,
    /// Any other voter.
    Follower,
    /// A node that replicates the log but does not vote.
    Observer,
}

/// A node's statistics for `srvr`, `mntr` and metrics.
#[derive(Clone, Debug)]
pub struct Status {
    /// The node's role.
    pub mode: Mode,
    /// The quorum's epoch.
    pub epoch: i32,
    /// The number of voters.
    pub voters: usize,
    /// The last applied transaction.
    pub last_zxid: Zxid,
    /// How many znodes there are, the root included.
    pub znodes: usize,
    /// How many of them are ephemeral.
    pub ephemerals: usize,
    /// The total size of paths and data, in bytes.
    pub data_bytes: u64,
    /// How many watches clients have set; see [`Watches::of_clients`].
    pub watches: usize,
    /// The number of client sessions, excluding the nodes' internal sessions.
    pub sessions: usize,
    /// The number of additional local sessions (`localSessionsEnabled`).
    pub local_sessions: usize,
    /// The number of outstanding writes.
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

    /// The node's I/O environment.
    pub fn world(&self) -> &World {
        &self.core.world
    }

    /// Runs `read` under the tree's read lock, so that anything it puts into an outbox is ordered correctly with watch events.
    /// `read` must be short and must not call the ensemble.
    pub fn read<R>(&self, read: impl FnOnce(&ReadView<'_>) -> R) -> R {
        read(&self.core.state.read().view())
    }

    /// Opens a session or attaches to an existing one. The previous connection is notified that the session has moved.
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
        if is_ahead && !self.may_be_from_other_ensemble(&params) {
            return Err(ConnectError::AheadOfServer);
        }
        if params.session.0 == 0 {
            return self.open(params.timeout_ms, subscriber).await;
        }
        if let Some(connected) = self.attach_local(&params, subscriber.clone()) {
            return Ok(connected);
        }
        let attached = self.attach(params, subscriber).await;
        if is_ahead && matches!(attached, Err(ConnectError::Expired)) {
            tracing::info!(%seen, "expiring a session that belongs to another ensemble or predates a data loss");
        }
        attached
    }

    /// Whether a client with a later zxid than this server's may have got it from another ensemble. No server of this ensemble
    /// would reach that zxid, so the client would be rejected forever. The leader knows whether the session exists; if it does,
    /// this node first catches up with the leader.
    fn may_be_from_other_ensemble(&self, params: &ConnectParams) -> bool {
        let digest: tree::PasswordDigest = Sha256::digest(&params.password).into();
        let reading = self.core.state.read();
        let known = reading.tree.session(params.session);
        params.session.0 != 0 && known.is_none_or(|known| known.password_sha256 != digest)
    }

    /// Opens a read-only session while there is no leader to open a normal one. Other nodes do not know the session, and it
    /// cannot write. A local session needs no leader, so it is opened as usual and stays valid afterwards.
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
        if let Some(connected) = self.attach_local(&params, subscriber.clone()) {
            return Ok(connected);
        }
        let (id, password) = match params.session {
            SessionId(0) if self.uses_local_sessions() => {
                return self.open_local(self.negotiated(params.timeout_ms), subscriber);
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
        if self.uses_local_sessions() {
            return self.open_local(timeout_ms, subscriber);
        }
        for _ in 0..IDS_TRIED_MAX {
            match self.open_as(self.next_id(), timeout_ms, subscriber.clone()).await {
                Err(Refusal::Tree(_)) => self.ids.skip(),
                opened => return opened.map_err(|_| ConnectError::NotServing),
            }
        }
        Err(ConnectError::NotServing)
    }

    /// Opens a local session.
    fn open_local(
        &self,
        timeout_ms: i32,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        let mut id = self.next_id();
        while self.read(|view| view.tree().session(id).is_some()) {
            self.ids.skip();
            id = self.next_id();
        }
        let password = self.core.new_password(id);
        let watcher = self.core.state.open_local(id, timeout_ms, Sha256::digest(password).into(), subscriber);
        let session = Session { id, watcher: watcher.ok_or(ConnectError::Expired)?, core: self.core.clone() };
        Ok(Connected { session, password, timeout_ms })
    }

    /// Attaches to a local session. Returns `None` if the session is not local.
    fn attach_local(&self, params: &ConnectParams, subscriber: Arc<dyn Subscriber>) -> Option<Connected> {
        if !self.uses_local_sessions() {
            return None;
        }
        let password: [u8; 16] = params.password.as_slice().try_into().ok()?;
        let (id, timeout_ms) = (params.session, self.negotiated(params.timeout_ms));
        let digest = Sha256::digest(password).into();
        let watcher = self.core.state.attach_local(id, timeout_ms, &digest, subscriber)?;
        let session = Session { id, watcher, core: self.core.clone() };
        Some(Connected { session, password, timeout_ms })
    }

    /// Whether new sessions are local.
    pub fn uses_local_sessions(&self) -> bool {
        self.core.state.uses_local_sessions
    }

    /// Clamps a requested session timeout to the configured range.
    fn negotiated(&self, timeout_ms: i32) -> i32 {
        let config = &self.core.config;
        timeout_ms.clamp(config.session_timeout_min_ms, config.session_timeout_max_ms)
    }

    /// Opens a session with this ID. The tree rejects an ID that is in use.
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
        // The session has already ended; the client retries.
        let session = self.attach_connection(id, subscriber).ok_or(Refusal::NotServing)?;
        Ok(Connected { session, password, timeout_ms })
    }

    /// Attaches to a session that may have been opened on any node. The leader checks that it is alive and records the move.
    async fn attach(
        &self,
        params: ConnectParams,
        subscriber: Arc<dyn Subscriber>,
    ) -> Result<Connected, ConnectError> {
        let digest: tree::PasswordDigest = Sha256::digest(&params.password).into();
        let password: [u8; 16] = params.password.as_slice().try_into().map_err(|_| ConnectError::Expired)?;
        let (send, receiver) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // The client may have disconnected.
            let _gone = send.send(outcome);
        });
        // Close the previous connection first, so that none of its requests are ordered after this attach.
        self.core.state.let_go(params.session, &digest);
        self.core.order.attach(&self.core.state, params.session, digest, done);
        match receiver.await.map_err(|_| ConnectError::NotServing)?.result {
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
        // As in ZooKeeper, the timeout is renegotiated from the client's current request and this server's current limits.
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

    /// The ID for the next client session.
    fn next_id(&self) -> SessionId {
        self.ids.next(&*self.core.world.random)
    }

    /// Submits a write and waits for its result.
    pub async fn write(
        &self,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
    ) -> Result<(Zxid, Vec<OpResult>), Refusal> {
        self.core.write(session, auth, request).await
    }

    /// Waits until every write that was committed before the call is applied on this node.
    pub async fn sync(&self) -> Result<(), Refusal> {
        let (send, receiver) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // The caller may have been dropped.
            let _gone = send.send(outcome);
        });
        self.core.order.sync(&self.core.state, done);
        receiver.await.map_err(|_| Refusal::NotServing)?.result.map(drop)
    }

    /// Closes a session on behalf of the server.
    pub async fn close_session(&self, id: SessionId) -> Result<(), Refusal> {
        self.core.state.mark_closing(id);
        self.write(None, &[], Request::CloseSession { id }).await.map(|_| ())
    }

    /// Waits until the node accepts writes. An error is the reason why it never will.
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

    /// A channel that receives the reason for a fatal error.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.core.failure()
    }

    /// Whether the node has failed because its log lost against the leader's, or through [`Ensemble::restart`]. It recovers by itself
    /// if it is started again.
    pub fn must_restart(&self) -> bool {
        self.core.log.is_abandoned() || self.core.wants_restart.load(std::sync::atomic::Ordering::Acquire)
    }

    /// Stops serving, and fails with [`Ensemble::must_restart`].
    pub fn restart(&self, reason: String) {
        self.core.wants_restart.store(true, std::sync::atomic::Ordering::Release);
        self.core.fail(reason);
    }

    /// The node's statistics.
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

    /// The node's role and the number of voters.
    pub fn standing(&self) -> (Mode, usize) {
        let standing = self.core.replica.standing();
        (self.mode(standing.role), standing.voters)
    }

    /// The node's metrics.
    pub fn measures(&self) -> &Metrics {
        self.core.measures()
    }

    /// How long this node has been the leader, in milliseconds.
    pub fn led_for_ms(&self) -> u64 {
        self.core.measures().led_for_ms(self.core.world.clock.monotonic_ms())
    }

    /// The number of log offsets that `sync` requests known to this leader are waiting for.
    pub fn pending_syncs(&self) -> usize {
        self.core.order.pending_syncs(&self.core.state)
    }

    /// Maps a quorum role to ZooKeeper's mode. A voter that is not the leader is a follower, even while there is no leader.
    fn mode(&self, role: quorum::RoleName) -> Mode {
        match role {
            _ if self.core.replica.is_standalone() => Mode::Standalone,
            quorum::RoleName::Leader => Mode::Leader,
            quorum::RoleName::Observer => Mode::Observer,
            _ => Mode::Follower,
        }
    }

    /// The number of outstanding writes, which front ends use for backpressure.
    pub fn outstanding(&self) -> usize {
        self.core.order.outstanding()
    }

    /// The watch table, for `wchs`, `wchc` and `wchp`.
    pub fn with_watches<R>(&self, inspect: impl FnOnce(&Watches) -> R) -> R {
        self.core.state.with_watches(inspect)
    }

    /// Registers a callback that receives, while this node is the leader, the ephemeral znodes deleted with their sessions. Only
    /// the first registration takes effect.
    pub fn on_ephemeral_removed(&self, listener: EphemeralListener) {
        self.core.state.on_ephemeral_removed(listener);
    }

    /// Client sessions grouped by the monotonic time of their next expiry check, for `dump`.
    pub fn sessions_by_expiry(&self) -> Vec<(u64, Vec<SessionId>)> {
        self.core.state.sessions_by_expiry()
    }

    /// Local sessions grouped by expiry time; `None` if local sessions are not in use.
    pub fn local_sessions_by_expiry(&self) -> Option<Vec<(u64, Vec<SessionId>)>> {
        self.core.state.local_sessions_by_expiry()
    }
}

/// Whether a request creates an ephemeral znode, which requires a global session.
fn creates_ephemeral(request: &Request) -> bool {
    let is_ephemeral = |op: &Op| op.as_create().is_some_and(|create| create.mode.is_ephemeral());
    match request {
        Request::Op(op) => is_ephemeral(op),
        Request::Multi(ops) => ops.iter().any(is_ephemeral),
        _ => false,
    }
}

/// A connection's handle to its session. Dropping it detaches the connection; the session remains until it times out.
pub struct Session {
    id: SessionId,
    watcher: WatcherId,
    core: Arc<Core>,
}

impl Session {
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// The connection's ID in the watch table.
    pub fn watcher(&self) -> WatcherId {
        self.watcher
    }

    /// Records client activity, for subscribers that do not report it through [`Subscriber::last_contact_ms`].
    pub fn touch(&self) {
        self.core.state.touch(self.id);
    }

    /// Submits a write. `done` is called in the order of submission, under the tree's lock.
    pub fn submit(&self, auth: &[AuthId], request: Request, done: Completion) {
        self.submit_all(&Arc::new(auth.to_vec()), vec![(request, done)]);
    }

    /// Submits consecutive writes, which is cheaper than submitting them one by one. Each is a separate transaction.
    pub fn submit_all(&self, auth: &Identities, writes: Vec<(Request, Completion)>) {
        let core = &self.core;
        if core.config.upgrades_local_sessions && writes.iter().any(|(request, _)| creates_ephemeral(request))
        {
            core.upgrade(self.id, self.watcher);
        }
        core.handle_submission(core.order.submit_from(&core.state, (self.id, self.watcher), auth, writes));
    }

    /// Submits several operations as one transaction.
    pub fn submit_multi(&self, auth: &[AuthId], ops: Vec<Op>, done: Completion) {
        self.submit(auth, Request::Multi(ops), done);
    }

    /// Calls back once everything that was submitted to the leader before is applied here (sync).
    pub fn sync(&self, done: Completion) {
        self.core.order.sync(&self.core.state, done);
    }

    /// Submits a request to close the session, which deletes its ephemeral znodes.
    pub fn close(&self, done: Completion) {
        if self.core.state.end_local_session(self.id) {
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
