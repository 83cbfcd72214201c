//! Follows an Apache ZooKeeper ensemble on a thread, for a node that relays clients until it is promoted.
//!
//! The promotion znode (`client::zookeeper::promotion`) arrives with the other transactions. While it exists, all other sessions
//! are reported as active, because their clients cannot reach a server.
//!
//! Invariant: a tree is returned only if it matches the leader's digest and is complete up to the requested zxid.
use super::FIRST_ID;
use super::connection::QuorumSecurity;
use super::followed::Followed;
use super::link::{self, Link};
use base::{Mutex, World};
use client::zookeeper::promotion::{self, Request};
use history::znodes::Znodes;
use net::Address;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use takeover::zookeeper::{Parsed, damaged};
use tree::Zxid;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Short, because a promotion may have to wait for one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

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
    /// The promotion in progress.
    pub attempt: Option<Attempt>,
}

/// One promotion attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The creation zxid of the promotion znode.
    pub id: i64,
    /// Its current data.
    pub request: Request,
    /// Why this attempt should be aborted.
    pub obstacle: Option<&'static str>,
}

#[derive(Default)]
struct Shared {
    status: SourceStatus,
    socket: Option<TcpStream>,
    is_stopping: bool,
}

/// The handle of the thread. Dropping it stops the thread.
pub struct Follower {
    shared: Arc<Mutex<Shared>>,
    thread: Option<JoinHandle<Worker>>,
}

impl Follower {
    /// Starts to follow whichever of these quorum ports belongs to the leader.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(world: World, servers: Vec<Address>, security: QuorumSecurity) -> io::Result<Follower> {
        let shared = Arc::<Mutex<Shared>>::default();
        let worker = Worker {
            id: FIRST_ID + (world.random.u64() >> 32) as i64,
            world,
            shared: shared.clone(),
            followed: Followed::new(Znodes::new_tree(), Zxid(0)),
            attempt: None,
            security,
            verified: None,
        };
        let thread =
            std::thread::Builder::new().name("follower".to_owned()).spawn(move || worker.run(&servers))?;
        Ok(Follower { shared, thread: Some(thread) })
    }

    /// The current status.
    pub fn status(&self) -> SourceStatus {
        self.shared.lock().status.clone()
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
    shared: Arc<Mutex<Shared>>,
    security: QuorumSecurity,
    followed: Followed,
    /// The zxid at which the copy was found to match the leader's digest.
    verified: Option<Zxid>,
    attempt: Option<Attempt>,
}

impl Worker {
    fn run(mut self, servers: &[Address]) -> Worker {
        loop {
            let mut reasons = Vec::new();
            for server in servers {
                let Err(error) = self.follow(server);
                // A failed join may have applied transactions or discarded the tree.
                self.update_attempt();
                let mut shared = self.shared.lock();
                (shared.status.leader, shared.status.attempt, shared.socket) = (None, self.attempt, None);
                shared.status.last_zxid = self.followed.complete_up_to();
                shared.status.config = self.followed.znodes().data(tree::CONFIG).unwrap_or_default().into();
                if shared.is_stopping {
                    drop(shared);
                    return self;
                }
                reasons.push(format!("{server}: {error}"));
            }
            self.shared.lock().status.error = Some(reasons.join("; "));
            // `Follower::finish` waits for this thread.
            std::thread::sleep(if self.attempt.is_some() { RETRY_DELAY / 10 } else { RETRY_DELAY });
        }
    }

    /// Follows one server until the connection ends.
    fn follow(&mut self, server: &Address) -> Parsed<std::convert::Infallible> {
        let stream = link::connect_to_leader(server, CONNECT_TIMEOUT)?;
        {
            let mut shared = self.shared.lock();
            if shared.is_stopping {
                return Err(damaged("the node has stopped following"));
            }
            shared.socket = Some(stream.try_clone()?);
        }
        let stream = self.security.secure(stream, &server.host, &*self.world.random)?;
        let shared = self.shared.clone();
        let (mut link, _) = Link::join(stream, self.id, &mut self.followed, &mut |count| {
            let status = &mut shared.lock().status;
            (status.znodes, status.error) = (count, None);
        })?;
        self.publish(&mut link, Some(server));
        loop {
            let is_ping = link.next_packet(&mut self.followed)?;
            if self.update_attempt() || is_ping {
                self.publish(&mut link, None);
            }
        }
    }

    /// Reads the promotion znode, and returns whether the attempt has changed.
    fn update_attempt(&mut self) -> bool {
        let previous = self.attempt;
        if self.followed.last == Zxid(0) {
            // The tree was discarded, so the znode may still exist.
            self.attempt =
                previous.map(|it| Attempt { obstacle: Some("the leader has replaced its history"), ..it });
            return self.attempt != previous;
        }
        let znode =
            self.followed.znodes().nodes.get(promotion::ZNODE).filter(|znode| znode.session().is_some());
        self.attempt = znode.map(|znode| {
            let (id, request) =
                (znode.stat.czxid.0, Request::decode(znode.data.as_deref().unwrap_or_default()));
            let mut attempt = previous.filter(|it| it.id == id).unwrap_or(Attempt {
                id,
                request: Request::Pause,
                obstacle: None,
            });
            if request == Request::Ready && attempt.obstacle.is_none() {
                if self.followed.last_client_write > znode.stat.mzxid {
                    attempt.obstacle =
                        Some("a client has written directly to an old server during the promotion");
                } else if request != attempt.request {
                    self.verified = self.followed.matches_leader().then_some(self.followed.last);
                    attempt.obstacle = self
                        .verified
                        .is_none()
                        .then_some("the copy does not match the leader's digest; restart this node");
                }
            }
            Attempt { request, ..attempt }
        });
        self.attempt != previous
    }

    /// `joined` is the leader, directly after a join.
    fn publish(&mut self, link: &mut Link, joined: Option<&Address>) {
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
        link.keep_alive(clients().take_while(|_| self.attempt.is_some()));
        let shortest_session_ms = clients().map(|(_, timeout_ms)| timeout_ms.unsigned_abs()).min();
        let has_ip_acls = joined.filter(|_| self.attempt.is_none()).map(|_| {
            let mut entries =
                znodes.nodes.values().flat_map(|znode| &znode.acl).flat_map(|acl| acl.entries());
            entries.any(|acl| &*acl.id.scheme == "ip")
        });
        let status = &mut self.shared.lock().status;
        *status = SourceStatus {
            leader: joined.cloned().or(status.leader.take()),
            error: None,
            has_tree: true,
            last_zxid: self.followed.complete_up_to(),
            znodes: znodes.node_count(),
            shortest_session_ms,
            config: znodes.data(tree::CONFIG).unwrap_or_default().into(),
            has_ip_acls: has_ip_acls.unwrap_or(status.has_ip_acls),
            attempt: self.attempt,
        };
    }
}
