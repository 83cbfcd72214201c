//! Admits the requests above `jute.maxbuffer` that Keeper's extensions allow.
//!
//! Invariants: from their first bytes until their responses, all such requests of a node together have at most the size
//! of the largest one. They are admitted in order of arrival. Other connections never wait for them here.
use crate::connection::Connection;
use std::io;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::{AcquireError, OwnedSemaphorePermit};

/// How often a connection that is not being read keeps its session alive and checks its deadline.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Acquiring = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// The large request of a connection.
pub(crate) enum LargeRequest {
    /// Its length is known, and the connection is not read.
    Waiting(Acquiring),
    /// It must arrive by the deadline, so that a stalled client cannot block the others.
    Receiving { permit: OwnedSemaphorePermit, deadline_ms: u64 },
    /// It is decoded. The connection is not read until all its requests have responses.
    Running { _permit: OwnedSemaphorePermit },
}

impl LargeRequest {
    /// `bytes` must be within the frame limit.
    pub(crate) fn new(connection: &Connection, bytes: u32) -> LargeRequest {
        LargeRequest::Waiting(Box::pin(
            connection.frontend().large_request_bytes.clone().acquire_many_owned(bytes),
        ))
    }

    pub(crate) fn is_receiving(&self) -> bool {
        matches!(self, LargeRequest::Receiving { .. })
    }

    /// The state after the request has been decoded.
    pub(crate) fn decoded(self) -> LargeRequest {
        match self {
            LargeRequest::Receiving { permit, .. } => LargeRequest::Running { _permit: permit },
            other => other,
        }
    }

    /// Completes when the connection should check its state again. It can be cancelled.
    pub(crate) async fn wait(&mut self, connection: &Connection) -> io::Result<()> {
        let frontend = connection.frontend();
        match self {
            LargeRequest::Receiving { deadline_ms, .. } if frontend.now_ms() > *deadline_ms => {
                tracing::warn!(remote = %connection.remote(), "a large request did not arrive within the session timeout; closing its connection");
                return Err(io::ErrorKind::TimedOut.into());
            }
            LargeRequest::Receiving { .. } => tokio::time::sleep(CHECK_INTERVAL).await,
            LargeRequest::Running { .. } => {
                connection.record_received(0);
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            LargeRequest::Waiting(acquiring) => {
                connection.record_received(0);
                if let Ok(permit) = tokio::time::timeout(CHECK_INTERVAL, acquiring).await {
                    let timeout_ms =
                        connection.session().map_or(0, |session| session.timeout_ms.unsigned_abs());
                    let deadline_ms = frontend.now_ms() + u64::from(timeout_ms);
                    *self =
                        LargeRequest::Receiving { permit: permit.map_err(io::Error::other)?, deadline_ms };
                }
            }
        }
        Ok(())
    }
}
