//! Tests that many idle sessions do not slow down unrelated requests.
use crate::cluster::{connect, sync};
use crate::network::Cluster;
use base::{Clock, SystemClock};
use ensemble::{Closed, ConnectParams, Identities, Subscriber, WatchEvent};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tree::{SessionId, Zxid};

/// An idle client that counts how often it is checked.
#[derive(Default)]
struct IdleSubscriber(AtomicU64);

impl Subscriber for IdleSubscriber {
    fn last_contact_ms(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed);
        0
    }
    fn identities(&self) -> Identities {
        Identities::default()
    }
    fn event(&self, _: &WatchEvent) {}
    fn closed(&self, _: Closed) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_scans_its_sessions_periodically_and_not_for_each_request() {
    let cluster = Cluster::start_with(3, |config| config.tick_ms = 2_000).await;
    let (follower, idle_subscriber) = (cluster.follower(), Arc::new(IdleSubscriber::default()));
    let (requester, _) = connect(&follower).await;
    let params = ConnectParams {
        session: SessionId(0),
        password: vec![0; 16],
        timeout_ms: 40_000,
        last_zxid_seen: Zxid(0),
    };
    let clock = SystemClock::new();
    let begun = clock.monotonic_ms();
    let _silent = follower.connect(params, idle_subscriber.clone()).await.unwrap();
    for _ in 0..300 {
        sync(&requester.session).await;
    }
    let (looks, by_the_clock) =
        (idle_subscriber.0.load(Ordering::Relaxed), (clock.monotonic_ms() - begun) / 100);
    assert!(looks <= by_the_clock + 10, "{looks} looks, {by_the_clock} are due");
    cluster.stop().await;
}
