//! Listens on the quorum port that a reconfig has given to this server.
//!
//! Invariant: the port that the server started with stays open until it restarts, because the other nodes still use it.
use ensemble::Member;
use kafka::ExtraPorts;
use net::{Address, is_loopback};
use tokio::task::JoinSet;

pub(super) struct QuorumPort {
    ports: ExtraPorts,
    configured: Option<Address>,
    /// The additional port. Dropping the task closes it.
    added: Option<(u16, JoinSet<()>)>,
}

impl QuorumPort {
    pub(super) fn new(ports: ExtraPorts, configured: Option<Address>) -> QuorumPort {
        QuorumPort { ports, configured, added: None }
    }

    /// Returns whether the server listens at the address in its entry, and that differs from the configured one in its port.
    pub(super) async fn follow(&mut self, own: Option<&Member>) -> bool {
        let (Some(configured), Some(Member { address: wanted, .. })) = (&self.configured, own) else {
            return false;
        };
        if self.added.as_ref().is_none_or(|(port, _)| *port != wanted.port) {
            self.added = None;
            if wanted.port == configured.port {
                return false;
            }
            match self.ports.open(configured.port, wanted.port).await {
                Ok(accepting) => {
                    tracing::info!(
                        port = wanted.port,
                        "listening on the quorum port that a reconfig has set"
                    );
                    self.added = Some((wanted.port, JoinSet::from_iter([accepting])));
                }
                Err(error) => {
                    tracing::warn!(port = wanted.port, %error, "cannot listen on the quorum port that a reconfig has set");
                }
            }
        }
        self.added.is_some()
            && (wanted.host == configured.host
                || (is_loopback(&wanted.host) && is_loopback(&configured.host)))
    }
}
