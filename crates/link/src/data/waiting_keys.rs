//! Limits the memory of the deleted keys that checks have found, and cannot store until their copies have caught up.
//!
//! Discarding a key is safe, because a partition is checked until a comparison finds none (see `deleted_keys`).
//! Invariant: each check keeps at least one key, so it makes progress when its copy catches up.
use log::DeletedKeys;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Mutex;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The keys of one check, which locks them only while it stores them.
pub(super) type SharedKeys = Arc<Mutex<DeletedKeys>>;

/// The keys of all waiting checks of a node.
#[derive(Default)]
pub(super) struct WaitingKeys(Vec<Weak<Mutex<DeletedKeys>>>);

impl WaitingKeys {
    /// The keys count towards the limit until the result is dropped.
    pub(super) fn add(&mut self, keys: DeletedKeys) -> SharedKeys {
        let keys = Arc::new(Mutex::new(keys));
        self.0.retain(|it| it.strong_count() > 0);
        self.0.push(Arc::downgrade(&keys));
        keys
    }

    /// Waits until at most `max` keys remain. After the timeout, it discards those that exceed a check's equal share.
    pub(super) async fn reduce_to(&self, max: usize, timeout: Duration) {
        let within_limit = async {
            while self.count().await > max {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(timeout, within_limit).await.is_ok() {
            return;
        }
        let all = self.all();
        let share = (max / all.len().max(1)).max(1);
        for shared in all {
            let mut keys = shared.lock().await;
            while keys.len() > share {
                keys.pop_last();
            }
        }
    }

    fn all(&self) -> Vec<SharedKeys> {
        self.0.iter().filter_map(Weak::upgrade).collect()
    }

    async fn count(&self) -> usize {
        let mut count = 0;
        for shared in self.all() {
            count += shared.lock().await.len();
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(count: u128) -> DeletedKeys {
        (0..count).map(|hash| (hash, 0)).collect()
    }

    #[tokio::test]
    async fn keys_are_discarded_only_above_the_limit_and_each_check_keeps_some() {
        for (max, expected) in [(112, [100, 10, 2]), (111, [37, 10, 2]), (12, [4, 4, 2]), (2, [1, 1, 1])] {
            let mut waiting = WaitingKeys::default();
            let all = [100, 10, 2].map(|count| waiting.add(keys(count)));
            waiting.reduce_to(max, Duration::from_millis(1)).await;
            assert_eq!(all.map(|it| it.try_lock().unwrap().len()), expected, "at most {max} keys");
        }
    }

    #[tokio::test]
    async fn no_key_is_discarded_if_a_check_ends_before_the_timeout() {
        let mut waiting = WaitingKeys::default();
        let (ending, remaining) = (waiting.add(keys(100)), waiting.add(keys(10)));
        let end = async move {
            tokio::time::sleep(POLL_INTERVAL).await;
            assert_eq!(ending.lock().await.len(), 100);
            drop(ending);
        };
        tokio::join!(waiting.reduce_to(10, Duration::from_secs(60)), end);
        assert_eq!(remaining.lock().await.len(), 10);
    }
}
