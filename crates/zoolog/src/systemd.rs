//! Notifies systemd of readiness, status, watchdog heartbeats and shutdown, as in `sd_notify(3)`.
//!
//! The `sd-notify` crate is not used: it blocks while systemd's queue is full, and cannot reach a socket in the abstract namespace.
//!
//! Invariants: without `NOTIFY_SOCKET` nothing happens. Nothing ever blocks on systemd. Watchdog heartbeats are sent only while
//! the node's tasks run and its tree is readable.
use ensemble::{Ensemble, Mode};
use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How often the status is checked, unless the watchdog needs a shorter interval.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Reports that the node is starting.
pub(crate) fn starting() {
    notify("STATUS=starting: loading data and connecting to peers");
}

/// Reports that the node is stopping.
pub(crate) fn stopping() {
    notify("STOPPING=1\nSTATUS=stopping");
}

/// Reports that the node is ready, and then keeps reporting its status. Never returns.
pub(crate) async fn report_status(ensemble: &Ensemble) -> std::convert::Infallible {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return std::future::pending().await;
    }
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let watchdog = number("WATCHDOG_USEC").filter(|us| is_ours && *us > 0).map(Duration::from_micros);
    let mut reported = status(ensemble);
    notify(&format!("READY=1\nSTATUS={reported}"));
    loop {
        tokio::time::sleep(watchdog.map_or(POLL_INTERVAL, |most| POLL_INTERVAL.min(most / 2))).await;
        let now = status(ensemble);
        if watchdog.is_some() {
            ensemble.read(|_| ());
            notify("WATCHDOG=1");
        }
        if now != reported {
            notify(&format!("STATUS={now}"));
            reported = now;
        }
    }
}

fn status(ensemble: &Ensemble) -> String {
    // A node that has lost its quorum still knows the leader of its last epoch.
    match (ensemble.standing().0, ensemble.leader().filter(|_| ensemble.is_serving())) {
        (_, None) => "no leader: this node cannot reach a majority of the voters".to_owned(),
        (Mode::Standalone | Mode::Leader, _) => "serving, leader".to_owned(),
        (Mode::Follower, Some(leader)) => format!("serving, follower of node {leader}"),
        (Mode::Observer, Some(leader)) => format!("serving, observer of node {leader}"),
    }
}

fn notify(message: &str) {
    let Some(place) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&place, message) {
        tracing::warn!(%error, socket = %place.display(), "cannot send the status to systemd (NOTIFY_SOCKET)");
    }
}

fn send(place: &OsStr, message: &str) -> io::Result<()> {
    let address = match place.as_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(place)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to_addr(message.as_bytes(), &address).map(|_| ())
}
