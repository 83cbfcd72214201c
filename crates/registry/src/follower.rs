//! Keeps the state current. One task reads the committed log from the leader: periodically, and whenever a request requires it.
//!
//! Requests that wait at the same time share one round. Such a round first confirms the leader with the quorum, so it includes
//! every change that was acknowledged before it began.
use crate::records::Record;
use crate::service::RETRY_BACKOFF;
use crate::state::{Position, State};
use crate::{Error, Registry, Result, TOPIC, oversized};
use bytes::Bytes;
use log::{CheckedBatches, Scratch};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a deletion can take to reach lookups by ID on other nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time without contact after which the log is read again from its start, because tombstones may have expired.
const RELOAD_AFTER_MIN: Duration = Duration::from_secs(10);

pub(crate) struct Follower {
    started: Once,
    /// The number of requests to catch up. The first is the initial load.
    requested: watch::Sender<u64>,
    /// How many of them are fulfilled.
    fulfilled: watch::Sender<u64>,
    /// The error of the last round.
    failure: base::Mutex<Option<Error>>,
}

impl Default for Follower {
    fn default() -> Follower {
        Follower {
            started: Once::new(),
            requested: watch::Sender::new(1),
            fulfilled: watch::Sender::new(0),
            failure: base::Mutex::default(),
        }
    }
}

impl Follower {
    pub(crate) fn has_loaded(&self) -> bool {
        *self.fulfilled.borrow() > 0
    }
}

impl Registry {
    /// Starts to load the state in the background, unless that has begun.
    pub fn start(self: &Arc<Self>) {
        self.follower.started.call_once(|| {
            let _entered = self.runtime.enter();
            self.cluster.broker.spawn(self.clone().follow());
        });
    }

    /// Waits until the state includes every change that has been acknowledged so far.
    pub(crate) async fn catch_up(self: &Arc<Self>, limit: Duration) -> Result<()> {
        self.start();
        let mut ticket = 0;
        self.follower.requested.send_modify(|count| (*count, ticket) = (*count + 1, *count + 1));
        let mut fulfilled = self.follower.fulfilled.subscribe();
        timeout(limit, fulfilled.wait_for(|count| *count >= ticket)).await.map(drop).map_err(|_| {
            self.follower.failure.lock().clone().unwrap_or_else(|| Error::unavailable("reading it timed out"))
        })
    }

    async fn follow(self: Arc<Self>) {
        let (mut requested, mut last_read) = (self.follower.requested.subscribe(), Instant::now());
        let mut recorded = Position::default();
        loop {
            let ticket = *requested.borrow_and_update();
            let is_awaited = ticket > *self.follower.fulfilled.borrow();
            let confirmed = if is_awaited { self.confirm_leader().await } else { Ok(()) };
            let outcome = confirmed.and(self.read_to_end(&mut last_read).await);
            *self.follower.failure.lock() = outcome.clone().err();
            if outcome.is_ok() {
                debug_assert!(
                    ticket >= *self.follower.fulfilled.borrow(),
                    "a request to catch up is fulfilled out of order"
                );
                self.follower.fulfilled.send_replace(ticket);
                self.record_ids(&mut recorded).await;
            } else if is_awaited {
                sleep(RETRY_BACKOFF).await;
                continue;
            }
            let _is_due = timeout(POLL_INTERVAL, requested.changed()).await;
        }
    }

    /// Records the IDs that no leader of this cluster has recorded: those of earlier releases, other registries and cluster links.
    /// `recorded` is the position up to which that is done.
    async fn record_ids(&self, recorded: &mut Position) {
        let (position, contexts) = {
            let state = self.state.read();
            if state.position == *recorded {
                return;
            }
            (state.position, state.contexts.clone())
        };
        for (context, id) in contexts.iter().filter(|(_, id)| **id > 0) {
            if let Err(error) = self.record_id(context, *id).await {
                tracing::debug!(
                    context,
                    error = error.message,
                    "cannot record the highest schema ID; retrying"
                );
                return;
            }
        }
        *recorded = position;
    }

    async fn confirm_leader(&self) -> Result<()> {
        let synced = timeout(QUORUM_TIMEOUT, self.cluster.controller.sync_partition(TOPIC, 0)).await;
        synced.map_err(|_| Error::unavailable("the quorum does not respond"))?.map_err(Error::unavailable)
    }

    async fn read_to_end(self: &Arc<Self>, last_read: &mut Instant) -> Result<()> {
        let Some(topic) = self.cluster.controller.view().topic(TOPIC).cloned() else {
            self.replace_state(State::default());
            return Ok(());
        };
        let start = Position { topic_id: topic.id, ..Position::default() };
        let retention =
            Duration::from_millis(topic.config.delete_retention_ms.unsigned_abs()).max(RELOAD_AFTER_MIN);
        let (mut position, mut reloaded) = (self.state.read().position, None);
        if position.topic_id != topic.id || last_read.elapsed() > retention {
            (position, reloaded) = (start, Some(State::default()));
        }
        loop {
            let response = self.fetch(position).await?;
            if response.has_diverged {
                base::mark!("registry.log_has_diverged");
                tracing::error!(
                    offset = position.offset,
                    "_schemas has lost committed records; loading it again"
                );
                (position, reloaded) = (start, Some(State::default()));
                continue;
            }
            if !response.data.is_empty() {
                let this = self.clone();
                let applied = self.spawn_blocking(move || -> Result<_> {
                    let records = parse(response.data, &mut position)?;
                    let mut current = this.state.write();
                    let state = reloaded.as_mut().unwrap_or(&mut *current);
                    records.into_iter().for_each(|record| state.apply(record));
                    state.position = position;
                    Ok((position, reloaded))
                });
                (position, reloaded) = applied.await.map_err(Error::unavailable)??;
                if position.offset < response.high_watermark {
                    continue;
                }
            }
            reloaded.into_iter().for_each(|state| self.replace_state(state));
            self.state.write().position = position;
            *last_read = Instant::now();
            return if response.is_current {
                Ok(())
            } else {
                Err(Error::unavailable("its new leader is waiting for the ISR"))
            };
        }
    }

    fn replace_state(self: &Arc<Self>, state: State) {
        let has_content = state.bytes > 0;
        if has_content {
            tracing::info!(
                subjects = state.subjects.len(),
                bytes = state.bytes,
                "loaded the schema registry"
            );
        }
        // The old state is freed after the lock is released.
        let _old = std::mem::replace(&mut *self.state.write(), state);
        if has_content {
            let this = self.clone();
            self.spawn_blocking(move || oversized::warn(&this.state, this.memory.capacity));
        }
    }
}

/// Parses the complete batches of `data`, and advances `position` past them.
pub(crate) fn parse(data: Bytes, position: &mut Position) -> Result<Vec<Record>> {
    let (mut records, mut scratch, start) = (Vec::new(), Scratch::new(), position.offset);
    for batch in CheckedBatches::new(data) {
        // The batches before a corrupt one are applied. The next read starts with it, and fails below.
        let Ok(batch) = batch else { break };
        let header = batch.header();
        for record in
            batch.records(&mut scratch).map_err(Error::unavailable)?.filter(|_| !header.is_control())
        {
            let record = record.map_err(Error::unavailable)?;
            match Record::parse(record.offset, record.timestamp, record.key.unwrap_or_default(), record.value)
            {
                Ok(parsed) => records.extend(parsed.filter(|_| record.offset >= start)),
                Err(error) => {
                    tracing::error!(offset = record.offset, %error, "skipping a malformed record in _schemas")
                }
            }
        }
        (position.offset, position.epoch) = (header.next_offset(), header.partition_leader_epoch);
    }
    if position.offset > start {
        Ok(records)
    } else {
        Err(Error::unavailable(format!("the batch at offset {start} is corrupt")))
    }
}
