//! Follows an Apache ZooKeeper ensemble on a thread, for a node that relays clients until it is promoted.
//!
//! The promotion znode (`client::zookeeper::promotion`) arrives with the other transactions. While it exists, all other sessions
//! are reported as active, because their clients cannot reach a server.
//!
//! Invariant: a tree is returned only if it matches the leader's digest and is complete up to the requested zxid.
//! Tested in `compat/moving/test_new_hosts.py`.
use super::FIRST_ID;
use super::admission::Admission;
use super::connection::QuorumSecurity;
use super::followed::Followed;
use super::learner::{self, Learner, Sent};
use base::{Backoff, Mutex, World};
use client::zookeeper::fencing::{KEY_ZNODE, Key};
use client::zookeeper::promotion::{self, Request};
use history::znodes::{Znode, Znodes};
use net::Address;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use takeover::zookeeper::{Parsed, check_convertible, damaged};
use tree::Zxid;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Short, because a promotion may have to wait for one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest wait before the whole tree is requested again, which is expensive for the leader.
const TRANSFER_DELAY_MAX: Duration = Duration::from_secs(60);
/// During a promotion, a leader that has sent no ping for this long counts as gone. Its host may have failed.
const SILENCE_MAX_MS: u64 = 10_000;

/// What is known about the old ensemble.
#[derive(Clone, Debug, Default)]
pub struct SourceStatus {
    /// The leader's quorum port, while the copy is current.
    pub leader: Option<Address>,
    /// Why no server has accepted the last connection attempts.
    pub error: Option<String>,
    /// Whether the copy has been current at least once. Only then are the following fields valid.
    pub has_tree: bool,
    /// The copy contains every committed transaction up to this zxid.
    pub last_zxid: Zxid,
    /// The number of znodes, also while they are being copied.
    pub znodes: usize,
    /// The shortest session timeout.
    pub shortest_session_ms: Option<u32>,
    /// The data of `/zookeeper/config`.
    pub config: Arc<[u8]>,
    /// Whether an ACL used the `ip` scheme when the node last joined a leader.
    pub has_ip_acls: bool,
    /// The size of the largest znode at that time.
    pub largest_znode_bytes: usize,
    /// The promotion in progress.
    pub attempt: Option<Attempt>,
}

/// One promotion attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The creation zxid of the promotion znode.
    pub id: i64,
    /// Its current data.
    pub request: Request,
    /// The key with which fence reports must be signed; `None` if this attempt promotes other nodes.
    pub key: Option<Key>,
    /// The estimated size of the converted log, once the request is `Ready`.
    pub log_bytes: u64,
    /// Why this attempt should be aborted.
    pub obstacle: Option<String>,
}

#[derive(Default)]
struct Shared {
    status: SourceStatus,
    /// When the status was last published.
    published_ms: u64,
    socket: Option<TcpStream>,
    is_stopping: bool,
}

/// The handle of the thread. Dropping it stops the thread.
pub struct Follower {
    world: World,
    shared: Arc<Mutex<Shared>>,
    thread: Option<JoinHandle<Worker>>,
}

impl Follower {
    /// Starts to follow whichever of these quorum ports belongs to the leader. `client_ports` are plaintext ports of the same
    /// ensemble, and `instance` is the number by which a promotion names this node.
    pub fn start(
        world: World,
        servers: Vec<Address>,
        client_ports: Vec<Address>,
        instance: u64,
        security: QuorumSecurity,
    ) -> io::Result<Follower> {
        let shared = Arc::<Mutex<Shared>>::default();
        let worker = Worker {
            id: FIRST_ID + (world.random.u64() >> 32) as i64,
            instance,
            world: world.clone(),
            shared: shared.clone(),
            admission: Admission::new(client_ports),
            followed: Followed::empty(),
            transfer_backoff: Backoff::new(2 * RETRY_DELAY, TRANSFER_DELAY_MAX),
            transfer_delay: None,
            attempt: None,
            security,
            verified: None,
        };
        let thread =
            std::thread::Builder::new().name("follower".to_owned()).spawn(move || worker.run(&servers))?;
        Ok(Follower { world, shared, thread: Some(thread) })
    }

    /// The current status.
    pub fn status(&self) -> SourceStatus {
        let shared = self.shared.lock();
        let mut status = shared.status.clone();
        if status.attempt.is_some() && self.world.clock.monotonic_ms() > shared.published_ms + SILENCE_MAX_MS
        {
            status.leader = None;
        }
        status
    }

    /// Applies what has been received, and returns the tree with its last zxid. It blocks.
    ///
    /// # Errors
    /// The copy is not complete up to `required`, or differs from the leader's tree.
    pub fn finish(mut self, required: Zxid) -> Result<(Znodes, Zxid), &'static str> {
        self.stop();
        let worker = self.thread.take().and_then(|thread| thread.join().ok());
        let Worker { followed, verified, .. } = worker.ok_or("the follower thread has failed")?;
        let last = followed.last;
        if followed.complete_up_to() < required {
            return Err("the leader has replaced its history");
        }
        if verified != Some(last) && !followed.matches_leader() {
            return Err("it does not match the leader's digest");
        }
        Ok((followed.into_znodes(), last))
    }

    fn stop(&self) {
        let mut shared = self.shared.lock();
        shared.is_stopping = true;
        if let Some(socket) = shared.socket.take() {
            // Data that has arrived can still be read.
            let _may_be_closed = socket.shutdown(Shutdown::Read);
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Worker {
    world: World,
    id: i64,
    instance: u64,
    shared: Arc<Mutex<Shared>>,
    security: QuorumSecurity,
    admission: Admission,
    followed: Followed,
    /// Grows with each transfer of the whole tree since the node last joined a leader.
    transfer_backoff: Backoff,
    /// The pause before the next attempt, if a transfer has failed in this one.
    transfer_delay: Option<Duration>,
    /// The zxid at which the copy was found to match the leader's digest.
    verified: Option<Zxid>,
    attempt: Option<Attempt>,
}

impl Worker {
    fn run(mut self, servers: &[Address]) -> Worker {
        while !self.shared.lock().is_stopping {
            let error = self.follow_any(servers);
            self.shared.lock().status.error = Some(error);
            let transfer_delay = self.transfer_delay.take();
            let mut delay = match self.attempt {
                Some(_) => RETRY_DELAY / 10,
                None => transfer_delay.unwrap_or(RETRY_DELAY),
            };
            // `Follower::finish` waits for this thread.
            while !delay.is_zero() && !self.shared.lock().is_stopping {
                let step = delay.min(RETRY_DELAY);
                std::thread::sleep(step);
                delay -= step;
            }
        }
        self
    }

    /// Tries each server once, or stops after the leader's connection has ended. Returns the errors.
    fn follow_any(&mut self, servers: &[Address]) -> String {
        if let Err(reason) = self.admission.check() {
            return reason;
        }
        let mut reasons = Vec::new();
        for server in servers {
            let Err(error) = self.follow(server);
            reasons.push(format!("{server}: {error}"));
            // A failed join may have applied transactions or discarded the tree.
            self.update_attempt();
            let mut shared = self.shared.lock();
            let was_leader = shared.status.leader.take().is_some();
            (shared.status.attempt, shared.socket) = (self.attempt.clone(), None);
            shared.status.last_zxid = self.followed.complete_up_to();
            shared.status.config = self.followed.znodes().data(tree::CONFIG).unwrap_or_default().into();
            // An election follows, so the admission must be checked again.
            if was_leader || shared.is_stopping {
                break;
            }
        }
        reasons.join("; ")
    }

    /// Follows one server until the connection ends.
    fn follow(&mut self, server: &Address) -> Parsed<std::convert::Infallible> {
        let stream = learner::connect_to_leader(server, CONNECT_TIMEOUT)?;
        {
            let mut shared = self.shared.lock();
            if shared.is_stopping {
                return Err(damaged("the node has stopped following"));
            }
            shared.socket = Some(stream.try_clone()?);
        }
        let stream = self.security.secure(stream, &server.host, &*self.world.random)?;
        let (shared, mut is_transfer) = (self.shared.clone(), false);
        let joined = Learner::join(stream, self.id, &mut self.followed, &mut |count| {
            let status = &mut shared.lock().status;
            (status.znodes, status.error, is_transfer) = (count, None, true);
        });
        if is_transfer {
            self.transfer_delay = Some(self.transfer_backoff.next_pause());
        }
        let (mut learner, sent) = joined?;
        self.transfer_backoff.reset();
        self.transfer_delay = None;
        // A leader compares only zxids, which a restored ensemble can have too. A promotion compares the digest itself.
        let is_resumed = matches!(sent, Sent::Transactions(from) if from.0 > 0);
        if is_resumed && self.attempt.is_none() && !self.followed.matches_leader() {
            self.followed = Followed::empty();
            return Err(damaged("the copy does not match the leader's digest; discarding it"));
        }
        self.publish(&mut learner, Some(server));
        loop {
            let is_ping = learner.next_packet(&mut self.followed)?;
            if self.update_attempt() || is_ping {
                self.publish(&mut learner, None);
            }
        }
    }

    /// Reads the promotion znode, and returns whether the attempt has changed.
    fn update_attempt(&mut self) -> bool {
        let previous = self.attempt.take();
        let znodes = self.followed.znodes();
        if self.followed.last == Zxid(0) {
            // The tree was discarded, so the znode may still exist.
            let obstacle = Some("the leader has replaced its history".to_owned());
            self.attempt = previous.clone().map(|it| Attempt { obstacle, ..it });
        } else if let Some(znode) =
            znodes.nodes.get(promotion::ZNODE).filter(|znode| znode.session().is_some())
        {
            let request = Request::decode(znode.data.as_deref().unwrap_or_default());
            let known = previous.clone().filter(|it| it.id == znode.stat.czxid.0);
            let mut attempt = known.unwrap_or_else(|| new_attempt(znodes, znode, self.instance));
            if request == Request::Ready && attempt.obstacle.is_none() {
                if self.followed.last_client_write > znode.stat.mzxid {
                    attempt.obstacle = Some(
                        "a client has written directly to an old server during the promotion".to_owned(),
                    );
                } else if request != attempt.request {
                    self.verified = self.followed.matches_leader().then_some(self.followed.last);
                    match (self.verified, check_convertible(znodes, self.followed.last)) {
                        (None, _) => {
                            attempt.obstacle = Some(
                                "the copy does not match the leader's digest; restart this node".to_owned(),
                            )
                        }
                        (_, Err(reason)) => attempt.obstacle = Some(reason),
                        (_, Ok(bytes)) => attempt.log_bytes = bytes,
                    }
                }
            }
            self.attempt = Some(Attempt { request, ..attempt });
        }
        self.attempt != previous
    }

    /// `joined` is the leader, directly after a join.
    fn publish(&mut self, learner: &mut Learner, joined: Option<&Address>) {
        self.update_attempt();
        let znodes = self.followed.znodes();
        let command = znodes.nodes.get(promotion::ZNODE).and_then(|znode| znode.session());
        let clients = || {
            znodes
                .sessions
                .iter()
                .map(|(id, timeout_ms)| (*id, *timeout_ms))
                .filter(|(id, _)| Some(*id) != command)
        };
        learner.keep_alive(clients().take_while(|_| self.attempt.is_some()));
        let shortest_session_ms = clients().map(|(_, timeout_ms)| timeout_ms.unsigned_abs()).min();
        let survey = joined.filter(|_| self.attempt.is_none()).map(|_| {
            let mut entries =
                znodes.nodes.values().flat_map(|znode| &znode.acl).flat_map(|acl| acl.entries());
            let sizes = znodes.nodes.values().filter_map(|znode| Some(znode.data.as_ref()?.len()));
            (entries.any(|acl| &*acl.id.scheme == "ip"), sizes.max().unwrap_or(0))
        });
        let mut shared = self.shared.lock();
        shared.published_ms = self.world.clock.monotonic_ms();
        let status = &mut shared.status;
        let (has_ip_acls, largest_znode_bytes) =
            survey.unwrap_or((status.has_ip_acls, status.largest_znode_bytes));
        *status = SourceStatus {
            leader: joined.cloned().or(status.leader.take()),
            error: None,
            has_tree: true,
            last_zxid: self.followed.complete_up_to(),
            znodes: znodes.node_count(),
            shortest_session_ms,
            config: znodes.data(tree::CONFIG).unwrap_or_default().into(),
            has_ip_acls,
            largest_znode_bytes,
            attempt: self.attempt.clone(),
        };
    }
}

/// The attempt that a promotion znode starts. Nodes that it does not list must not convert, or they would form a second ensemble.
fn new_attempt(znodes: &Znodes, znode: &Znode, instance: u64) -> Attempt {
    let with_key = znodes.nodes.get(KEY_ZNODE).filter(|it| it.owner == znode.owner);
    let data = with_key.and_then(|it| it.data.as_deref());
    let key = data.filter(|data| Key::lists(data, instance)).map(Key::of_data);
    let obstacle = key.is_none().then(|| "the promotion does not list this node in --zk".to_owned());
    Attempt { id: znode.stat.czxid.0, request: Request::Pause, key, log_bytes: 0, obstacle }
}
