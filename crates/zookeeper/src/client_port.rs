//! Moves `clientPort` while the server runs, as a reconfig requires.
//!
//! Invariants: established connections stay open. As in ZooKeeper, the old port closes even if the new one cannot be bound.
use std::io;
use tokio::sync::{mpsc, oneshot};

/// A request to the task that accepts connections.
pub(crate) struct Rebind {
    pub(crate) host: Option<String>,
    pub(crate) port: u16,
    pub(crate) done: oneshot::Sender<io::Result<()>>,
}

/// A handle to the `clientPort` listener.
#[derive(Clone)]
pub struct ClientPort(mpsc::Sender<Rebind>);

impl ClientPort {
    pub(crate) fn channel() -> (ClientPort, mpsc::Receiver<Rebind>) {
        let (sender, receiver) = mpsc::channel(1);
        (ClientPort(sender), receiver)
    }

    /// Listens on another address. Without a host it listens on all interfaces.
    pub async fn rebind(&self, host: Option<String>, port: u16) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.0.send(Rebind { host, port, done }).await.map_err(|_| io::ErrorKind::NotConnected)?;
        result.await.map_err(|_| io::ErrorKind::NotConnected)?
    }
}
