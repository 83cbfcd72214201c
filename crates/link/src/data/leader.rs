//! The source broker of a worker: its connection, its backoff and its entry in the link's status.
use super::DataLink;
use super::replica::Assigned;
use crate::follower::Connection;
use client::Error;
use net::Address;
use std::sync::Arc;
use std::time::Duration;

/// The first and the longest backoff after a failed request.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A worker's source broker. Its current failure is part of the link's status.
pub(super) struct SourceLeader {
    link: Arc<DataLink>,
    address: Address,
    activity: String,
    backoff: Option<Duration>,
}

impl SourceLeader {
    pub(super) fn new(link: Arc<DataLink>, address: Address) -> SourceLeader {
        SourceLeader { link, activity: format!("source broker {address}"), address, backoff: None }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        Connection::open(&self.link.source, &self.address).await
    }

    pub(super) fn note_success(&mut self) {
        if self.backoff.take().is_some() {
            self.link.set_error(&self.activity, None);
        }
    }

    /// Reports a failed request and waits. The broker may return with another log, so the logs are compared again.
    pub(super) async fn back_off(&mut self, error: &Error, assignment: &[Assigned]) {
        assignment.iter().for_each(|it| it.progress.lock().compared = None);
        self.link.set_error(&self.activity, Some(error.to_string()));
        self.link.stale_metadata.notify_one();
        let backoff = self.backoff.map_or(BACKOFF_MIN, |last| BACKOFF_MAX.min(last * 2));
        self.backoff = Some(backoff);
        tokio::time::sleep(backoff).await;
    }
}

impl Drop for SourceLeader {
    fn drop(&mut self) {
        self.note_success();
    }
}
