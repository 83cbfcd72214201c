//! The embedded `Coordinator`: an in-process ZooKeeper client with its own session.
//!
//! Invariant: the session lives as long as the client exists and the node is serving. Sessions left by an earlier incarnation of
//! this node are closed before a new one opens, so that their ephemeral znodes never block the new session.
//! Tested in `crates/ensemble/tests/suite/cluster.rs` and `crates/controller/tests/brokers/main.rs`.
use crate::chroot::Chroot;
use crate::coordinator::{Coordinator, CoordinatorError, CoordinatorFuture, Write, Written};
use crate::ensemble::{ConnectError, Ensemble, Session};
use crate::level::ClusterLevel;
use crate::state::{
    Closed, Completion, Identities, OpResult, Outcome, Refusal, Subscriber, WatchEvent, WatchKind, opened_by,
    own_session_id,
};
use base::Mutex;
use bytes::Bytes;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tree::{
    Acl, AclList, AuthId, Create, CreateMode, ExtensionOp, Op, Request, SessionId, Stat, TreeError,
    ZnodePath, Zxid,
};

/// A client of the ensemble in the same process.
pub struct EmbeddedClient {
    ensemble: Ensemble,
    session: Session,
    inbox: Arc<Inbox>,
    /// The node's own identity, which has all permissions because it writes Kafka's metadata.
    auth: [AuthId; 1],
    keep_alive: tokio::task::JoinHandle<()>,
    /// For how long after a contact with the quorum the session is certain to last, in milliseconds.
    valid_ms: u64,
    chroot: Chroot,
    /// Returns the ACL for a znode that this client creates, given its path.
    acl_of: fn(&str) -> AclList,
}

/// How many ACLs are set in one transaction.
const ACLS_TOGETHER: usize = 500;
/// How often within its timeout the session is marked as alive.
const TOUCHES_PER_TIMEOUT: i32 = 12;

/// The receiver of one watch's events.
struct Receiver {
    /// The server path of the watched znode.
    root: String,
    chroot: Chroot,
    sender: mpsc::UnboundedSender<WatchEvent>,
}

impl Receiver {
    /// Delivers an event if it is within the watched subtree. Returns false if the receiver has been dropped.
    fn take(&self, event: &WatchEvent) -> bool {
        !is_within(&event.path, &self.root)
            || self.sender.send(WatchEvent { path: self.chroot.own(&event.path), ..event.clone() }).is_ok()
    }
}

/// Dispatches the client's watch events to their receivers.
struct Inbox {
    receivers: Mutex<Vec<Receiver>>,
    closed: watch::Sender<bool>,
    identities: Identities,
}

impl Subscriber for Inbox {
    fn identities(&self) -> Identities {
        self.identities.clone()
    }

    fn event(&self, event: &WatchEvent) {
        // The receivers belong to the controller and the broker. If they cannot keep up with the log, the node is unusable
        // anyway.
        self.receivers.lock().retain(|receiver| receiver.take(event));
    }

    fn closed(&self, _reason: Closed) {
        self.receivers.lock().clear();
        self.closed.send_replace(true);
    }
}

/// Whether `path` is `root` or below it.
fn is_within(path: &str, root: &str) -> bool {
    match path.strip_prefix(root) {
        Some(rest) => rest.is_empty() || rest.starts_with('/') || root == "/",
        None => false,
    }
}

impl EmbeddedClient {
    /// Closes the sessions left by an earlier incarnation of this node and opens a new one.
    pub async fn connect(ensemble: &Ensemble, timeout_ms: i32) -> Result<EmbeddedClient, ConnectError> {
        let number = ensemble.ids.next_own();
        if number == 1 {
            end_earlier_sessions(ensemble).await?;
        }
        let identities = Arc::new(vec![AuthId::superuser()]);
        let inbox =
            Arc::new(Inbox { receivers: Mutex::default(), closed: watch::Sender::new(false), identities });
        let id = own_session_id(ensemble.config().node_id, number);
        let opened = ensemble.open_as(id, timeout_ms, inbox.clone()).await;
        let connected = opened.map_err(|_| ConnectError::NotServing)?;
        let keep_alive = base::spawn(keep_alive(id, ensemble.clone(), timeout_ms));
        let expiry_ms = u64::from(timeout_ms.max(0).unsigned_abs()).max(ensemble.config().tick_ms);
        Ok(EmbeddedClient {
            // The rest covers the time between two touches, and clocks that drift.
            valid_ms: expiry_ms * 3 / 4,
            ensemble: ensemble.clone(),
            session: connected.session,
            inbox,
            auth: [AuthId::superuser()],
            keep_alive,
            chroot: Chroot::default(),
            acl_of: |_| AclList::open(),
        })
    }

    /// Sets the default ACLs for the znodes that this client creates. A write can override them.
    pub fn creating_with(mut self, acl_of: fn(&str) -> AclList) -> EmbeddedClient {
        self.acl_of = acl_of;
        self
    }

    /// Restricts the permissions that everyone has on `roots` and their descendants to those that a new znode would grant.
    /// Entries for specific identities are kept, because an administrator may have added them; a warning reports them.
    pub async fn restrict_acls(&self, roots: &[&str]) -> Result<(), CoordinatorError> {
        let mut waiting: Vec<String> = roots.iter().map(|root| (*root).to_owned()).collect();
        let mut closing = Vec::new();
        let (mut with_names, mut example) = (0_usize, None);
        while let Some(path) = waiting.pop() {
            let full = self.chroot.full(&path);
            let wanted = (self.acl_of)(&path);
            let change = self.ensemble.read(|view| {
                let node = view.tree().get(&full)?;
                waiting.extend(node.children().map(|name| format!("{path}/{name}")));
                if node.acl().entries().iter().any(|entry| !is_for_anyone(entry)) {
                    with_names += 1;
                    example.get_or_insert_with(|| full.to_string());
                }
                Some((narrowed(node.acl(), &wanted)?, node.stat().aversion))
            });
            if let Some((acl, version)) = change {
                closing.push((Op::SetAcl { path: ZnodePath::from(full), acl, version }, path));
            }
            if closing.len() >= ACLS_TOGETHER || waiting.is_empty() {
                self.set_acls(std::mem::take(&mut closing)).await?;
            }
        }
        if let Some(example) = example {
            tracing::warn!(
                znodes = with_names,
                example,
                "ACLs on Kafka metadata znodes grant permissions to identities other than the nodes; verify that this is intended"
            );
        }
        Ok(())
    }

    /// Sets ACLs, skipping znodes that are concurrently deleted or get a different ACL.
    async fn set_acls(&self, mut closing: Vec<(Op, String)>) -> Result<(), CoordinatorError> {
        while !closing.is_empty() {
            let (ops, paths) = closing.iter().cloned().unzip();
            match self.submit(ops, paths).await {
                Err(CoordinatorError::Refused {
                    index,
                    error: TreeError::NoNode | TreeError::BadVersion,
                    ..
                }) if index < closing.len() => {
                    closing.remove(index);
                }
                other => return other.map(|_| ()),
            }
        }
        Ok(())
    }

    /// Connects with a chroot, and creates the chroot znode if it does not exist.
    pub async fn connect_below(
        ensemble: &Ensemble,
        timeout_ms: i32,
        chroot: Chroot,
    ) -> Result<EmbeddedClient, ConnectError> {
        let mut client = EmbeddedClient::connect(ensemble, timeout_ms).await?;
        for znode in chroot.znodes() {
            if ensemble.read(|view| view.tree().get(znode).is_some()) {
                continue;
            }
            let create =
                Write::Create { path: znode.to_owned(), data: None, mode: CreateMode::Persistent, acl: None };
            match client.multi(vec![create]).await {
                Err(error) if error.refused() != Some(TreeError::NodeExists) => {
                    tracing::warn!(%error, "cannot create the chroot {chroot}");
                    return Err(ConnectError::NotServing);
                }
                // Another node may have created it.
                _ => {}
            }
        }
        client.chroot = chroot;
        Ok(client)
    }

    /// Closes the session. Its ephemeral znodes are deleted before this returns.
    pub async fn close(&self) {
        let (send, closed) = oneshot::channel::<Outcome>();
        self.session.close(Box::new(move |outcome, _| {
            let _ = send.send(outcome);
        }));
        // A node that has stopped serving responds immediately; its sessions expire by timeout.
        let _ = closed.await;
    }

    async fn submit(
        &self,
        ops: Vec<Op>,
        paths: Vec<String>,
    ) -> Result<(Zxid, Vec<Written>), CoordinatorError> {
        let (send, receiver) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            let _ = send.send(outcome);
        });
        self.session.submit(&self.auth, Request::Multi(ops), done);
        let outcome = receiver.await.map_err(|_| CoordinatorError::ConnectionLost)?;
        match outcome.result {
            Ok(results) => {
                let written = results.into_iter().map(|result| written(result, &self.chroot));
                Ok((outcome.zxid, written.collect()))
            }
            Err(Refusal::Tree(refused)) if refused.error == TreeError::SessionExpired => {
                Err(CoordinatorError::SessionExpired)
            }
            Err(Refusal::Tree(refused)) => Err(CoordinatorError::Refused {
                path: paths.into_iter().nth(refused.index).unwrap_or_default(),
                index: refused.index,
                error: refused.error,
            }),
            Err(Refusal::SessionMoved) => Err(CoordinatorError::SessionExpired),
            Err(Refusal::NotServing) => Err(CoordinatorError::ConnectionLost),
        }
    }
}

impl Drop for EmbeddedClient {
    fn drop(&mut self) {
        self.keep_alive.abort();
        // The session's ephemeral znodes must not block the next client. Closing a closed session has no effect.
        self.session.close(Box::new(|_, _| {}));
    }
}

async fn end_earlier_sessions(ensemble: &Ensemble) -> Result<(), ConnectError> {
    let own = Some(ensemble.config().node_id);
    let earlier: Vec<SessionId> = ensemble
        .read(|view| view.tree().sessions().map(|(id, _)| id).filter(|id| opened_by(*id) == own).collect());
    for id in earlier {
        ensemble.close_session(id).await.map_err(|_| ConnectError::NotServing)?;
    }
    Ok(())
}

async fn keep_alive(id: SessionId, ensemble: Ensemble, timeout_ms: i32) {
    let period_ms = (timeout_ms / TOUCHES_PER_TIMEOUT).max(1).unsigned_abs();
    let mut interval = tokio::time::interval(Duration::from_millis(period_ms.into()));
    loop {
        interval.tick().await;
        ensemble.core.state.touch(id);
    }
}

/// Converts a write to an operation, and also returns its client path.
fn op_of(write: Write, client: &EmbeddedClient) -> (Op, String) {
    let EmbeddedClient { chroot, acl_of, .. } = client;
    let full = |path: &str| ZnodePath::from(chroot.full(path));
    match write {
        Write::Create { path, data, mode, acl } => {
            let create = Create {
                path: full(&path),
                data,
                acl: acl.unwrap_or_else(|| acl_of(&path)),
                mode,
                ttl_ms: None,
            };
            (Op::Create(create), path)
        }
        Write::Set { path, data, version } => (Op::SetData { path: full(&path), data, version }, path),
        Write::Delete { path, version } => (Op::Delete { path: full(&path), version }, path),
        Write::SetAcl { path, acl, version } => (Op::SetAcl { path: full(&path), acl, version }, path),
        Write::Check { path, version } => (Op::Check { path: full(&path), version }, path),
        Write::CheckCreated { path, version, czxid } => {
            let stat = Stat { czxid, ..Stat::ANY };
            (ExtensionOp::CheckStat { path: full(&path), version, stat }.into(), path)
        }
    }
}

fn written(result: OpResult, chroot: &Chroot) -> Written {
    match result {
        OpResult::Created(path, stat) => Written::Created(chroot.own(&path), stat),
        OpResult::Set(stat) | OpResult::AclSet(stat) => Written::Set(stat),
        OpResult::Deleted => Written::Deleted,
        OpResult::Checked => Written::Checked,
    }
}

impl Coordinator for EmbeddedClient {
    fn session(&self) -> SessionId {
        self.session.id()
    }

    fn cluster_level(&self) -> ClusterLevel {
        self.ensemble.cluster_level()
    }

    fn multi(&self, writes: Vec<Write>) -> CoordinatorFuture<'_, (Zxid, Vec<Written>)> {
        let (ops, paths) = writes.into_iter().map(|write| op_of(write, self)).unzip();
        Box::pin(self.submit(ops, paths))
    }

    fn get<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, Option<(Option<Bytes>, Stat)>> {
        let found = self.ensemble.read(|view| {
            let node = view.tree().get(&self.chroot.full(path))?;
            Some((node.data().map(Bytes::copy_from_slice), node.stat()))
        });
        Box::pin(std::future::ready(Ok(found)))
    }

    fn children<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, Option<Vec<String>>> {
        let names = self.ensemble.read(|view| {
            let node = view.tree().get(&self.chroot.full(path))?;
            let mut names: Vec<String> = node.children().map(str::to_owned).collect();
            names.sort_unstable();
            Some(names)
        });
        Box::pin(std::future::ready(Ok(names)))
    }

    fn watch<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, mpsc::UnboundedReceiver<WatchEvent>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let root = self.chroot.full(path).into_owned();
        let watch = Receiver { root: root.clone(), chroot: self.chroot.clone(), sender };
        self.inbox.receivers.lock().push(watch);
        self.ensemble.read(|view| view.watch(self.session.watcher(), &root, WatchKind::Recursive));
        Box::pin(std::future::ready(Ok(receiver)))
    }

    fn sync(&self) -> CoordinatorFuture<'_, ()> {
        let (send, receiver) = oneshot::channel::<Outcome>();
        self.session.sync(Box::new(move |outcome, _| {
            let _ = send.send(outcome);
        }));
        Box::pin(async move {
            let outcome = receiver.await.map_err(|_| CoordinatorError::ConnectionLost)?;
            outcome.result.map(|_| ()).map_err(|_| CoordinatorError::ConnectionLost)
        })
    }

    fn valid_until_ms(&self) -> u64 {
        let core = &self.ensemble.core;
        let now_ms = core.world.clock.monotonic_ms();
        if core.order.leading().is_some() {
            return core.replica.last_contact(now_ms).unwrap_or(0).saturating_add(self.valid_ms);
        }
        let contact_ms = now_ms.saturating_sub(core.order.ms_since_leader_contact());
        crate::tasks::node_session_valid_until(contact_ms, core.order.stepped_down_ms(), self.valid_ms)
    }

    fn closed(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        let mut closed = self.inbox.closed.subscribe();
        Box::pin(async move {
            // The sender lives in `self.inbox`, so waiting can't fail.
            let _ = closed.wait_for(|closed| *closed).await;
        })
    }
}

fn is_for_anyone(entry: &Acl) -> bool {
    &*entry.id.scheme == "world"
}

/// Restricts the permissions that `acl` grants to everyone to those in `wanted`. Returns `None` if it already grants no more than
/// that.
fn narrowed(acl: &AclList, wanted: &AclList) -> Option<AclList> {
    let of_anyone = |acl: &AclList| {
        acl.entries().iter().filter(|entry| is_for_anyone(entry)).fold(0, |all, entry| all | entry.perms.0)
    };
    let named = acl.entries().iter().filter(|entry| !is_for_anyone(entry));
    let has_more = of_anyone(acl) & !of_anyone(wanted) != 0;
    has_more.then(|| AclList::from(named.chain(wanted.entries()).cloned().collect::<Vec<_>>()))
}
