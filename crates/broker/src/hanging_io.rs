//! The broker's task that suspends replicas with hanging I/O and resumes them; see `partitions/hanging.rs`.
use crate::broker::Broker;
use crate::partition::Partition;
use crate::partitions::{HangingCall, HangingCalls};
use log::TopicPartition;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// How often suspended replicas are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A suspended replica, and the work that closes its coordinator. That work waits for the call if the coordinator made it.
type Suspended = (Arc<Partition>, JoinHandle<()>);

impl Broker {
    /// From now on, takes replicas offline for as long as the watchdog reports calls on their files.
    pub fn contain_hanging_io(self: &Arc<Self>, hanging: Arc<HangingCalls>) {
        self.spawn(self.clone().handle_hanging_calls(hanging));
    }

    async fn handle_hanging_calls(self: Arc<Self>, hanging: Arc<HangingCalls>) {
        let mut reports = hanging.calls.subscribe();
        let mut suspended: BTreeMap<TopicPartition, Suspended> = BTreeMap::new();
        loop {
            let calls = reports.borrow_and_update().clone();
            let mut is_contained = true;
            for call in &calls {
                match self.partitions().affected_by(call) {
                    Some(partition) => {
                        suspended.extend(
                            self.suspend(partition, call).await.map(|it| (call.partition.clone(), it)),
                        );
                    }
                    // Otherwise the log is being opened or deleted, which holds up all metadata updates.
                    None => is_contained &= suspended.contains_key(&call.partition),
                }
            }
            if is_contained {
                hanging.note_handled();
            }
            let has_returned = |name: &TopicPartition, (partition, closing): &mut Suspended| {
                calls.iter().all(|call| call.partition != *name)
                    && closing.is_finished()
                    && partition.is_idle()
            };
            let returned: Vec<_> = suspended.extract_if(.., has_returned).map(|(name, _)| name).collect();
            for name in returned {
                let (_following, partitions) = (self.following.lock().await, self.partitions().clone());
                match self.world().workers.blocking(move || partitions.resume(&name)).await {
                    Ok(changes) => self.notify_listeners(changes),
                    Err(error) => {
                        tracing::error!(%error, "resuming a replica failed; it is offline until a restart")
                    }
                }
            }
            tokio::select! {
                // The sender lives in `hanging`, so waiting cannot fail.
                _ = reports.changed() => {}
                () = tokio::time::sleep(CHECK_INTERVAL), if !suspended.is_empty() => {}
            }
        }
    }

    async fn suspend(&self, partition: Arc<Partition>, call: &HangingCall) -> Option<Suspended> {
        if !self.partitions().should_suspend(&partition, call) {
            return None;
        }
        // First, because a metadata update that waits for this replica holds the lock below.
        partition.end();
        let _following = self.following.lock().await;
        if !self.partitions().suspend(&partition, call) {
            return None;
        }
        if let Some(fetchers) = &self.fetchers {
            fetchers.abandon(&partition);
        }
        let (listener, topic, index) =
            (self.listener.get().cloned(), partition.topic().clone(), partition.index());
        let resign =
            self.world().workers.blocking(move || listener.iter().for_each(|it| it.resign(&topic, index)));
        Some((partition, base::spawn(async move { drop(resign.await) })))
    }
}
