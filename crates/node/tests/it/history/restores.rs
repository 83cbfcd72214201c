//! Restore and undo.
use super::*;
use jute::EventType;
use std::cell::Cell;
use testkit::node::{open_ensemble, serve_all};
use testkit::wait_until;
use testkit::zookeeper::{acl, create_request, exists, node, node_with};

fn undo(client: &Client, since: i64) -> HistoryRequest {
    HistoryRequest { session: client.session.session_id, ..request(Operation::Undo, "/", since) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleteall_is_undone_on_a_follower_while_other_clients_write() {
    let mut cluster = serve_all(
        open_ensemble(3, |settings| {
            (settings.ensemble.snapshot_every, settings.ensemble.segment_bytes) = (20, 4 << 10)
        })
        .await,
    )
    .await;
    cluster.sort_by_key(|it| it.node.ensemble().status().mode == ensemble::Mode::Leader);
    let connect = async |index: usize| Client::connect(cluster[index].zookeeper()).await;
    let (admin, deleter, other, writer) =
        (&mut connect(0).await, &mut connect(1).await, &mut connect(2).await, &mut connect(1).await);
    create_all(other, &["/app", "/app/queue", "/app/taken", "/busy", "/settings"]).await;
    other.create("/app/lock", EPHEMERAL).await;
    let mut items = Vec::new();
    for _ in 0..40 {
        items.push(other.create("/app/queue/item-", SEQUENTIAL).await);
    }
    delete_all(other, &[&items.pop().unwrap()]).await;
    other.set("/app/queue", b"version 1").await;
    let (zxid, is_done) = (last_zxid(admin).await, Cell::new(false));
    let write = async {
        let mut count = 0;
        while !is_done.get() {
            writer.create("/busy/", SEQUENTIAL).await;
            count += 1;
        }
        count
    };
    let delete_and_undo = async {
        delete_all(deleter, &items.iter().map(String::as_str).collect::<Vec<_>>()).await;
        delete_all(deleter, &["/app/queue", "/app/taken", "/app/lock", "/app"]).await;
        deleter.set("/settings", b"wrong").await;
        set_acl(deleter, "/settings", acl(tree::Perms::READ.0 | tree::Perms::ADMIN.0, "world", "anyone"))
            .await;
        create_all(other, &["/app", "/app/taken", "/app/new"]).await;
        other.set("/app/taken", b"theirs").await;
        other.call(exists("/app/queue", true)).await;
        let entries = list(admin, undo(deleter, zxid + 1)).await;
        is_done.set(true);
        entries
    };
    let (written, entries) = tokio::join!(write, delete_and_undo);
    assert_eq!(entries[..4], ["conflict /app/taken", "update /app", "skip /app/lock", "create /app/queue"]);
    assert_eq!(other.event().await.1, EventType::NodeCreated.code());
    assert_eq!(
        list(other, request(Operation::Diff, "/app", zxid)).await,
        ["delete /app/lock", "create /app/new", "update /app/taken"]
    );
    assert_eq!(call(other, request(Operation::Diff, "/settings", zxid)).await.entries, []);
    assert_eq!(
        (other.stat("/busy").await.num_children, other.stat("/app/queue").await.version),
        (written, 1)
    );
    assert_eq!(
        list(admin, undo(deleter, zxid + 1)).await,
        ["conflict /app/taken", "skip /app/lock"],
        "a repeat writes nothing"
    );
    assert_eq!(other.create("/app/queue/item-", SEQUENTIAL).await, "/app/queue/item-0000000040");

    // Undoing the undo keeps the parent of the new item.
    assert_eq!(list(other, undo(admin, zxid + 1)).await[0], "conflict /app/queue");
    assert_eq!(other.stat("/app/queue").await.num_children, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_after_the_preview_is_not_overwritten() {
    let node = node().await;
    let client = &mut node.client().await;
    create_all(client, &["/a", "/a/edited", "/a/lost"]).await;
    let restore = request(Operation::Restore, "/a", last_zxid(client).await);
    client.set("/a/edited", b"1").await;
    delete_all(client, &["/a/lost"]).await;
    create_all(client, &["/a/parent", "/a/recreated"]).await;
    let preview = call(client, HistoryRequest { apply: false, ..restore.clone() }).await;
    assert_eq!((preview.changes, preview.to_zxid), (4, last_zxid(client).await));
    client.set("/a/edited", b"2").await;
    delete_all(client, &["/a/recreated"]).await;
    create_all(client, &["/a/parent/child", "/a/recreated"]).await;
    let entries = list(client, HistoryRequest { to: Point::Zxid(preview.to_zxid), ..restore }).await;
    assert_eq!(
        entries,
        ["conflict /a/recreated", "conflict /a/parent", "conflict /a/edited", "create /a/lost"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_recreates_an_expired_container_and_keeps_interleaved_changes() {
    let node = node_with(|_, config| config.container_check_ms = 10).await;
    let (client, other) = (&mut node.client().await, &mut node.client().await);
    other.call(Request::CreateContainer(create_request("/c", b"", 4))).await.expect_ok();
    create_all(other, &["/c/child"]).await;
    client.set("/c/child", b"first").await;
    let zxid = other.set("/c/child", b"second").await.mzxid;
    delete_all(client, &["/c/child"]).await;
    wait_until(|| node.running.ensemble().read(|view| view.tree().get("/c").is_none())).await;
    assert_eq!(list(other, undo(client, 0)).await, ["create /c", "create /c/child"]);
    assert_eq!(call(other, request(Operation::Diff, "/c", zxid)).await.entries, []);
}
