//! Undo of a named accident, and the counters of znodes that have been recreated.
use super::*;
use jute::ErrorCode;
use testkit::zookeeper::{acl, create, node};
use tree::Perms;

async fn create_items(client: &mut Client, queue: &str, count: usize) -> Vec<String> {
    let mut items = Vec::new();
    for _ in 0..count {
        items.push(client.create(&format!("{queue}/"), SEQUENTIAL).await);
    }
    items
}

async fn delete_with(client: &mut Client, items: &[String], parents: &[&str]) {
    delete_all(client, &items.iter().map(String::as_str).chain(parents.iter().copied()).collect::<Vec<_>>())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_deletion_is_undone_after_the_application_has_recreated_the_parent() {
    let node = node().await;
    let (app, operator) = (&mut node.client().await, &mut node.client().await);
    create_all(app, &["/shop", "/shop/old", "/shop/queue", "/other"]).await;
    app.set("/shop/queue", b"settings").await;
    let items = create_items(app, "/shop/queue", 3).await;
    delete_all(operator, &["/shop/old"]).await;
    operator.set("/shop", b"deliberate").await;
    delete_with(operator, &items, &["/shop/queue", "/shop", "/other"]).await;
    for path in ["/shop", "/shop/queue", "/shop/new", "/orders"] {
        app.call(create(path, b"", PERSISTENT)).await.expect_ok();
    }

    let undo = undo_last(AccidentKind::Delete, "/shop");
    let response = call(app, undo.clone()).await;
    assert_eq!((response.changes, response.failures), (5, 0), "{response:?}");
    assert_eq!(response.summary.unwrap().session, operator.session.session_id);
    let start = response.from_zxid;
    assert_eq!(
        list(app, request(Operation::Diff, "/", start)).await,
        ["create /orders", "delete /other", "create /shop/new"]
    );
    assert_eq!(call(app, undo.clone()).await.changes, 0, "a repeat writes nothing");
    assert_eq!(list(app, HistoryRequest { path: "/".into(), ..undo }).await, ["create /other"]);
    assert_eq!(create_items(app, "/shop/queue", 1).await, ["/shop/queue/0000000003"]);

    let never = try_call(app, undo_last(AccidentKind::Delete, "/orders")).await;
    assert_eq!(never.err, ErrorCode::BadArguments.code());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_of_the_descendants_needs_a_choice_between_sessions() {
    let node = node().await;
    let (consumer, operator) = (&mut node.client().await, &mut node.client().await);
    create_all(operator, &["/b", "/b/conf", "/b/queue"]).await;
    let jobs = create_items(consumer, "/b/queue", 3).await;
    let search = |kind| {
        let mut request = undo_last(kind, "/b");
        request.accident.as_mut().unwrap().recursive = true;
        request
    };
    operator.set("/b/conf", b"bad").await;
    delete_all(operator, &["/b/conf"]).await;
    let preview = HistoryRequest { apply: false, ..search(AccidentKind::Delete) };
    assert_eq!(list(operator, preview).await, ["create /b/conf"]);
    consumer.set("/b/queue", b"progress").await;
    delete_with(consumer, &jobs[..2], &[]).await;

    let (of_consumer, of_operator) = (consumer.session.session_id, operator.session.session_id);
    for (kind, consumer_changes) in [(AccidentKind::Delete, 2), (AccidentKind::Update, 1)] {
        let refused = try_call(operator, search(kind)).await;
        assert_eq!(refused.err, ErrorCode::BadArguments.code());
        for (session, changes) in [(of_consumer, consumer_changes), (of_operator, 1)] {
            assert!(
                refused.message.contains(&format!("session {session:#x}: {changes} change")),
                "{refused:?}"
            );
        }
    }
    let chosen = HistoryRequest { session: of_operator, ..search(AccidentKind::Delete) };
    assert_eq!(list(operator, chosen).await, ["create /b/conf"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_update_is_undone_with_a_new_version() {
    let node = node().await;
    let (app, operator) = (&mut node.client().await, &mut node.client().await);
    create_all(app, &["/a", "/a/child", "/b"]).await;
    let good = operator.set("/a", b"good").await.mzxid;
    operator.set("/a", b"bad").await;
    operator.set("/b", b"unrelated").await;
    app.set("/a/child", b"later").await;
    assert_eq!(list(app, undo_last(AccidentKind::Update, "/a")).await, ["update /a"]);
    assert_eq!(list(app, request(Operation::Diff, "/", good)).await, ["update /a/child", "update /b"]);
    assert_eq!(app.stat("/a").await.version, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parent_that_is_a_conflict_or_outside_the_subtree_gets_its_counter() {
    let node = node().await;
    let (app, operator) = (&mut node.client().await, &mut node.client().await);
    // Raising a counter needs no ADMIN permission.
    let without_admin = || acl(Perms::ALL.0 & !Perms::ADMIN.0, "world", "anyone");
    for (queue, operation) in [("/undo", Operation::Undo), ("/restore", Operation::Restore)] {
        create_all(app, &[queue]).await;
        let items = create_items(app, queue, 4).await;
        delete_with(app, &items[..3], &[]).await;
        let zxid = last_zxid(app).await;
        delete_with(operator, &items[3..], &[queue]).await;
        create_all(app, &[queue]).await;
        set_acl(app, queue, without_admin()).await;
        let path = if operation == Operation::Undo { queue } else { &items[3] };
        let request =
            HistoryRequest { session: operator.session.session_id, ..request(operation, path, zxid) };
        let response = call(operator, request).await;
        assert_eq!(response.failures, i32::from(operation == Operation::Undo), "{response:?}");
        assert_eq!(app.stat(queue).await.num_children, 1);
        assert_eq!(create_items(app, queue, 1).await, [format!("{queue}/0000000004")]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_continues_after_the_highest_counters_of_every_recreation() {
    let node = node().await;
    let client = &mut node.client().await;
    create_all(client, &["/log"]).await;
    let mut items = create_items(client, "/log", 2).await;
    let zxid = last_zxid(client).await;
    for (count, writes) in [(3, 4), (9, 2), (1, 1)] {
        items.extend(create_items(client, "/log", count).await);
        for _ in 0..writes {
            client.set("/log", b"later").await;
            set_acl(client, "/log", testkit::zookeeper::open_acl()).await;
        }
        delete_with(client, &std::mem::take(&mut items), &["/log"]).await;
        create_all(client, &["/log"]).await;
    }
    call(client, request(Operation::Restore, "/log", zxid)).await;
    let stat = client.stat("/log").await;
    assert_eq!((stat.version, stat.aversion, stat.num_children), (5, 5, 2));
    assert_eq!(call(client, request(Operation::Restore, "/log", zxid)).await.changes, 0);
    assert_eq!(create_items(client, "/log", 1).await, ["/log/0000000009"]);
}
