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

/// How often the connections that are busy are looked at.
const SWEEP_PAUSE: Duration = Duration::from_millis(100);
/// Sockets that the system names in one call; more are named in the next.
const EVENTS_AT_ONCE: usize = 256;

/// What is left of a connection's service while it rests.
pub(crate) struct IdleConnection {
    pub(crate) session: Session,
    pub(crate) timeout_ms: i32,
    pub(crate) stream: TcpStream,
    /// Whether it has been called back.
    pub(crate) called: bool,
}

impl IdleConnection {
    /// Its session, for the four-letter words.
    pub(crate) fn session_info(&self) -> SessionInfo {
        SessionInfo { id: self.session.id(), timeout_ms: self.timeout_ms, watcher: self.session.watcher() }
    }
}

/// The sockets of resting connections, and those that rest only after a silence.
#[derive(Default)]
pub(crate) struct IdlePoller {
    /// None at a door without ports, where nobody rests.
    registry: Option<Registry>,
    /// The numbers of connections that something has arrived for, each at most once.
    called: Mutex<Vec<u64>>,
    calls: Notify,
    busy: Mutex<Vec<Arc<Connection>>>,
    arrivals: Notify,
}

impl IdlePoller {
    /// An empty one, and what [`watch`] polls.
    pub(crate) fn open() -> io::Result<(IdlePoller, Poll)> {
        let poll = Poll::new()?;
        let room = IdlePoller { registry: Some(poll.registry().try_clone()?), ..IdlePoller::default() };
        Ok((room, poll))
    }

    fn registry(&self) -> io::Result<&Registry> {
        self.registry.as_ref().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    /// Watches a socket from now on, also for what has arrived before.
    pub(crate) fn watch(&self, stream: &TcpStream, id: u64) -> io::Result<()> {
        let token = Token(usize::try_from(id).map_err(|_| io::ErrorKind::InvalidInput)?);
        self.registry()?.register(&mut SourceFd(&stream.as_raw_fd()), token, Interest::READABLE)
    }

    /// Watches a socket no longer.
    pub(crate) fn forget(&self, stream: &TcpStream) -> io::Result<()> {
        self.registry()?.deregister(&mut SourceFd(&stream.as_raw_fd()))
    }

    /// Calls a connection back. It may be called under any lock.
    pub(crate) fn call(&self, id: u64) {
        self.called.lock().push(id);
        self.calls.notify_one();
    }

    /// Notes that a connection is busy, until it is silent.
    pub(crate) fn note_busy(&self, connection: Arc<Connection>) {
        let mut busy = self.busy.lock();
        let is_first = busy.is_empty();
        busy.push(connection);
        drop(busy);
        if is_first {
            self.arrivals.notify_one();
        }
    }

    /// Those that have been silent for long enough; they are not looked at again unless they are noted anew.
    fn take_silent(&self, now_ms: u64) -> Vec<Arc<Connection>> {
        self.busy.lock().extract_if(.., |connection| connection.is_silent(now_ms)).collect()
    }
}

/// Brings connections back as something arrives for them.
pub(crate) async fn watch(frontend: Arc<Frontend>, poll: Poll) {
    let outcome = watch_sockets(&frontend, poll).await;
    if let Err(error) = outcome {
        tracing::error!(%error, "idle ZooKeeper clients can't be served any more; their connections are closed");
        for connection in frontend.connections() {
            connection.drop_now();
        }
    }
    loop {
        rouse_called(&frontend).await;
    }
}

async fn watch_sockets(frontend: &Arc<Frontend>, poll: Poll) -> io::Result<()> {
    // SAFETY: a `Poll` owns one open descriptor and keeps it until it is dropped, and it lives inside the `AsyncFd`.
    let mut poll = unsafe { AsyncFd::register_with_interest(poll, tokio::io::Interest::READABLE) }?;
    let mut events = Events::with_capacity(EVENTS_AT_ONCE);
    loop {
        tokio::select! {
            () = rouse_called(frontend) => {}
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
                    frontend.rouse(event.token().0 as u64);
                }
            }
        }
    }
}

async fn rouse_called(frontend: &Arc<Frontend>) {
    frontend.resting.calls.notified().await;
    let called = std::mem::take(&mut *frontend.resting.called.lock());
    for id in called {
        frontend.rouse(id);
    }
}

/// Lets busy connections rest once they are silent, and keeps in step with the ensemble what they may ask for. There is no timer while nobody is busy.
pub(crate) async fn sweep(frontend: Arc<Frontend>) {
    loop {
        if frontend.resting.busy.lock().is_empty() {
            frontend.resting.arrivals.notified().await;
        }
        tokio::time::sleep(SWEEP_PAUSE).await;
        frontend.share_limit();
        for connection in frontend.resting.take_silent(frontend.now_ms()) {
            connection.calm_down();
        }
    }
}
