//! Tests of the audit log. Its lines are `tracing` events, which this test binary collects.
use jute::{MultiOp, MultiRequest, Request, SetAclRequest};
use std::fmt;
use std::sync::{Mutex, OnceLock};
use testkit::zookeeper::*;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Collects the audit lines of all nodes in this process.
struct Collector;

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "zookeeper.audit" {
            event.record(&mut Collector);
        }
    }
}

impl Visit for Collector {
    fn record_debug(&mut self, _: &Field, value: &dyn fmt::Debug) {
        LINES.lock().expect("the lock is not poisoned").push(format!("{value:?}"));
    }
}

fn collect() {
    static COLLECTS: OnceLock<()> = OnceLock::new();
    COLLECTS.get_or_init(|| {
        let collector = tracing_subscriber::registry().with(Collector);
        tracing::subscriber::set_global_default(collector).expect("no other subscriber is set");
    });
}

/// The audit lines of a session, without the fields that identify the client.
fn events_of(session: i64) -> Vec<String> {
    let session = format!("session=0x{session:x}\t");
    let lines = LINES.lock().expect("the lock is not poisoned");
    let own = lines.iter().filter_map(|line| line.strip_prefix(&session));
    own.map(|line| line[line.find("operation=").expect("an operation")..].replace('\t', " ")).collect()
}

#[tokio::test]
async fn every_kind_of_change_is_logged_with_its_outcome() {
    collect();
    let node = node_with(|config, _| config.audits = true).await;
    let mut client = node.client().await;
    let session = client.session.session_id;
    client.create("/a", 0).await;
    let numbered = client.create("/a/n-", 3).await;
    client.set("/a", b"x").await;
    let set_acl = SetAclRequest { path: "/a".into(), acl: open_acl(), version: -1 };
    client.call(Request::SetAcl(set_acl)).await.expect_ok();
    client.call(delete("/none", -1)).await.expect_error(-101);
    let part = |path: &str| MultiOp::Create(create_request(path, b"", 0));
    client.call(Request::Multi(MultiRequest { ops: vec![part("/b"), part("/c")] })).await.expect_ok();
    client.call(Request::Multi(MultiRequest { ops: vec![part("/d"), part("/a")] })).await.expect_ok();
    client.call(exists("/a", false)).await.expect_ok();
    client.call(Request::Sync(jute::PathRequest { path: "/a".into() })).await.expect_ok();
    client.close().await;
    node.stop().await;
    assert_eq!(
        events_of(session),
        [
            "operation=create znode=/a znode_type=persistent result=success".to_owned(),
            format!("operation=create znode={numbered} znode_type=ephemeral_sequential result=success"),
            "operation=setData znode=/a result=success".to_owned(),
            "operation=setAcl znode=/a acl=world:anyone:cdrwa result=success".to_owned(),
            "operation=delete znode=/none result=failure".to_owned(),
            "operation=create znode=/b znode_type=persistent result=success".to_owned(),
            "operation=create znode=/c znode_type=persistent result=success".to_owned(),
            "operation=multiOperation result=failure".to_owned(),
            format!("operation=ephemeralZNodeDeletionOnSessionCloseOrExpire znode={numbered} result=success"),
        ]
    );
}
