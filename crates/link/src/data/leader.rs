//! The source broker of a worker: its connection, its backoff and its entry in the link's status.
use super::DataLink;
use super::replica::Assigned;
use crate::follower::Connection;
use base::Backoff;
use client::Error;
use net::Address;
use std::sync::Arc;
use std::time::Duration;

/// The pauses after failed requests.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// A worker's source broker. Its current failure is part of the link's status.
pub(super) struct SourceLeader {
    link: Arc<DataLink>,
    address: Address,
    activity: String,
    backoff: Backoff,
}

impl SourceLeader {
    pub(super) fn new(link: Arc<DataLink>, address: Address) -> SourceLeader {
        SourceLeader { link, activity: format!("source broker {address}"), address, backoff: BACKOFF }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        Connection::open(&self.link.source, &self.address).await
    }

    pub(super) fn note_success(&mut self) {
        if self.backoff.last_pause().is_some() {
            self.backoff.reset();
            self.link.set_error(&self.activity, None);
        }
    }

    /// Reports a failed request and waits. The broker may return with another log, so the logs are compared again.
    pub(super) async fn back_off(&mut self, error: &Error, assignment: &[Assigned]) {
        assignment.iter().for_each(|it| it.progress.lock().compared = None);
        self.link.set_error(&self.activity, Some(error.to_string()));
        self.link.stale_metadata.notify_one();
        self.backoff.wait().await;
    }
}

impl Drop for SourceLeader {
    fn drop(&mut self) {
        self.note_success();
    }
}
