//! Polls the sockets of all idle connections in one task.
//!
//! An active connection costs a task, a registration with the runtime and its buffers, which sessions that
//! only ping do not need. An idle connection passes its socket to the [`IdlePoller`] and ends its task: at
//! once after a ping or a watch event, and after a delay otherwise. Input, a watch event or the end of its
//! session reactivates it.
//!
//! Invariants: a socket is polled either here or by the runtime. No wake-up is lost, because both transitions
//! happen under the connection's lock. A wake-up of an active connection has no effect.
#![allow(unsafe_code, reason = "registers a descriptor with the runtime")]
use crate::connection::{Connection, SessionInfo};
use crate::frontend::Frontend;
use base::Mutex;
use ensemble::Session;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token};
use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::sync::Notify;

/// How often busy connections are checked for idleness.
const SWEEP_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of events per poll. The rest are returned by the next one.
const EVENTS_AT_ONCE: usize = 256;

/// The state of a parked connection.
pub(crate) struct IdleConnection {
    pub(crate) session: Session,
    pub(crate) timeout_ms: i32,
    pub(crate) stream: TcpStream,
    /// Whether it has been scheduled for unparking.
    pub(crate) called: bool,
}

impl IdleConnection {
    /// Its session, for the four-letter commands.
    pub(crate) fn session_info(&self) -> SessionInfo {
        SessionInfo { id: self.session.id(), timeout_ms: self.timeout_ms, watcher: self.session.watcher() }
    }
}

/// The sockets of parked connections, and the busy connections that are parked only after an idle period.
#[derive(Default)]
pub(crate) struct IdlePoller {
    /// `None` for a front end without ports, which parks no connections.
    registry: Option<Registry>,
    /// The IDs of connections to unpark, each at most once.
    called: Mutex<Vec<u64>>,
    calls: Notify,
    busy: Mutex<Vec<Arc<Connection>>>,
    arrivals: Notify,
}

impl IdlePoller {
    /// Creates an empty poller, and the `Poll` for [`watch`].
    pub(crate) fn open() -> io::Result<(IdlePoller, Poll)> {
        let poll = Poll::new()?;
        let room = IdlePoller { registry: Some(poll.registry().try_clone()?), ..IdlePoller::default() };
        Ok((room, poll))
    }

    fn registry(&self) -> io::Result<&Registry> {
        self.registry.as_ref().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    /// Registers a socket. Data that has already arrived is reported too.
    pub(crate) fn watch(&self, stream: &TcpStream, id: u64) -> io::Result<()> {
        let token = Token(usize::try_from(id).map_err(|_| io::ErrorKind::InvalidInput)?);
        self.registry()?.register(&mut SourceFd(&stream.as_raw_fd()), token, Interest::READABLE)
    }

    /// Deregisters a socket.
    pub(crate) fn forget(&self, stream: &TcpStream) -> io::Result<()> {
        self.registry()?.deregister(&mut SourceFd(&stream.as_raw_fd()))
    }

    /// Schedules a connection for unparking. May be called under any lock.
    pub(crate) fn call(&self, id: u64) {
        self.called.lock().push(id);
        self.calls.notify_one();
    }

    /// Tracks a busy connection until it is idle.
    pub(crate) fn note_busy(&self, connection: Arc<Connection>) {
        let mut busy = self.busy.lock();
        let is_first = busy.is_empty();
        busy.push(connection);
        drop(busy);
        if is_first {
            self.arrivals.notify_one();
        }
    }

    /// Removes and returns the connections that have been idle long enough. They are tracked again only when they become busy
    /// again.
    fn take_idle(&self, now_ms: u64) -> Vec<Arc<Connection>> {
        self.busy.lock().extract_if(.., |connection| connection.is_idle(now_ms)).collect()
    }
}

/// Unparks connections when they have input or output.
pub(crate) async fn watch(frontend: Arc<Frontend>, poll: Poll) {
    let outcome = watch_sockets(&frontend, poll).await;
    if let Err(error) = outcome {
        tracing::error!(%error, "idle ZooKeeper clients can't be served any more; their connections are closed");
        for connection in frontend.connections() {
            connection.drop_now();
        }
    }
    loop {
        resume_woken(&frontend).await;
    }
}

async fn watch_sockets(frontend: &Arc<Frontend>, poll: Poll) -> io::Result<()> {
    // SAFETY: a `Poll` owns one open descriptor and keeps it until it is dropped, and it lives inside the `AsyncFd`.
    let mut poll = unsafe { AsyncFd::register_with_interest(poll, tokio::io::Interest::READABLE) }?;
    let mut events = Events::with_capacity(EVENTS_AT_ONCE);
    loop {
        tokio::select! {
            () = resume_woken(frontend) => {}
            ready = poll.readable_mut() => {
                let mut ready = ready?;
                match ready.get_inner_mut().poll(&mut events, Some(Duration::ZERO)) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    outcome => outcome?,
                }
                if events.is_empty() {
                    ready.clear_ready();
                }
                for event in &events {
                    frontend.resume(event.token().0 as u64);
                }
            }
        }
    }
}

async fn resume_woken(frontend: &Arc<Frontend>) {
    frontend.idle_poller.calls.notified().await;
    let called = std::mem::take(&mut *frontend.idle_poller.called.lock());
    for id in called {
        frontend.resume(id);
    }
}

/// Parks busy connections once they are idle, and updates the outstanding request limit as the voters change. No timer runs while
/// no connection is busy.
pub(crate) async fn sweep(frontend: Arc<Frontend>) {
    loop {
        if frontend.idle_poller.busy.lock().is_empty() {
            frontend.idle_poller.arrivals.notified().await;
        }
        tokio::time::sleep(SWEEP_PAUSE).await;
        frontend.share_limit();
        for connection in frontend.idle_poller.take_idle(frontend.now_ms()) {
            connection.request_parking();
        }
    }
}
