//! ACLs apply to the past as they were then and as they are now.
use super::*;
use jute::ErrorCode;
use testkit::zookeeper::{acl, node, open_acl};
use tree::Perms;

#[tokio::test(flavor = "multi_thread")]
async fn reading_needs_permission_then_and_now() {
    let node = node().await;
    let (owner, other) = (&mut node.client().await, &mut node.client().await);
    owner.auth("digest", "ann:secret").await;
    let private = || acl(Perms::ALL.0, "auth", "");
    create_all(owner, &["/a", "/a/then", "/a/now", "/a/deleted"]).await;
    set_acl(owner, "/a/then", private()).await;
    set_acl(owner, "/a/deleted", private()).await;
    create_all(owner, &["/a/then/hidden", "/a/now/hidden", "/a/deleted/hidden"]).await;
    let paths = ["/a/deleted", "/a/now", "/a/then"];
    for path in paths {
        owner.set(path, b"hidden").await;
    }
    let zxid = last_zxid(owner).await;
    delete_all(owner, &["/a/then/hidden", "/a/now/hidden", "/a/deleted/hidden", "/a/deleted"]).await;
    owner.set("/a/then", b"public").await;
    set_acl(owner, "/a/then", open_acl()).await;
    set_acl(owner, "/a/now", private()).await;

    for operation in [Operation::Read, Operation::Diff, Operation::Restore] {
        for path in paths {
            assert_eq!(try_call(other, request(operation, path, zxid)).await.err, ErrorCode::NoAuth.code());
        }
    }
    let session = owner.session.session_id;
    for (operation, zxid) in [
        (Operation::Read, zxid),
        (Operation::Changes, 0),
        (Operation::Diff, zxid),
        (Operation::Restore, zxid),
        (Operation::Undo, zxid + 1),
    ] {
        let request = HistoryRequest { session, ..request(operation, "/a", zxid) };
        let response = call(other, request.clone()).await;
        assert!(!format!("{response:?}").contains("hidden"), "{operation:?}: {response:?}");
        assert!(
            operation == Operation::Changes || (response.changes, response.failures) == (0, 3),
            "{response:?}"
        );
        let response = call(owner, HistoryRequest { apply: false, ..request }).await;
        assert!(
            format!("{response:?}").contains("/a/deleted/hidden") && response.failures == 0,
            "{response:?}"
        );
    }
    assert_eq!(call(owner, request(Operation::Restore, "/a", zxid)).await.changes, 6);
    assert_eq!(call(owner, request(Operation::Diff, "/a", zxid)).await.entries, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_can_neither_restore_nor_see_digests() {
    let node = node().await;
    let (owner, reader) = (&mut node.client().await, &mut node.client().await);
    owner.auth("digest", "ann:secret").await;
    create_all(owner, &["/a", "/a/old"]).await;
    set_acl(owner, "/a", [acl(Perms::ALL.0, "auth", ""), acl(Perms::READ.0, "world", "anyone")].concat())
        .await;
    let zxid = last_zxid(owner).await;
    owner.set("/a", b"new").await;
    delete_all(owner, &["/a/old"]).await;
    create_all(owner, &["/a/new"]).await;
    for (client, is_masked) in [(&mut *owner, false), (&mut *reader, true)] {
        let response = call(client, request(Operation::Read, "/a", zxid)).await;
        assert_eq!(
            response.entries[0].after.as_ref().unwrap().acl[0].id.id.as_deref() == Some("ann:x"),
            is_masked
        );
    }
    let restore = request(Operation::Restore, "/a", zxid);
    assert_eq!(list(reader, restore.clone()).await, ["conflict /a/new", "conflict /a", "conflict /a/old"]);
    assert_eq!(list(owner, restore).await, ["delete /a/new", "update /a", "create /a/old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn children_are_restored_below_parents_whose_acl_forbids_them() {
    let node = node().await;
    let (client, other) = (&mut node.client().await, &mut node.client().await);
    other.auth("digest", "ann:secret").await;
    // The children of `/a/large` need several transactions, and `/a` stays.
    let children: Vec<String> = (0..5).map(|number| format!("/a/large/{number}")).collect();
    let parents = ["/a/large", "/a/small", "/a/small/nested"];
    let all = parents.into_iter().chain(["/a/small/nested/leaf"]).chain(children.iter().map(String::as_str));
    let mut all: Vec<&str> = all.collect();
    create_all(client, &["/a"]).await;
    create_all(client, &all).await;
    for path in &children {
        client.set(path, &[7; 200_000]).await;
    }
    let frozen = [acl(Perms::READ.0, "world", "anyone"), acl(Perms::ADMIN.0, "auth", "")].concat();
    for path in parents.into_iter().chain(["/a"]) {
        set_acl(other, path, frozen.clone()).await;
    }
    let zxid = last_zxid(client).await;
    all.reverse();
    // The first client has neither an identity nor ADMIN on the znodes that it restores.
    for (root, is_anonymous) in [("/a/large", true), ("/a", false)] {
        for path in parents.into_iter().chain(["/a"]) {
            set_acl(other, path, open_acl()).await;
        }
        delete_all(client, if is_anonymous { &all[..5] } else { &all }).await;
        if is_anonymous {
            delete_all(client, &["/a/large"]).await;
        }
        let restorer = if is_anonymous { &mut *client } else { &mut *other };
        let preview = HistoryRequest { apply: false, ..request(Operation::Restore, root, zxid) };
        assert_eq!(call(restorer, preview).await.failures, 0);
        let response = call(restorer, request(Operation::Restore, root, zxid)).await;
        assert_eq!((response.changes, response.failures), (if is_anonymous { 6 } else { 10 }, 0));
        assert!(!format!("{:?}", response.entries[0].after.as_ref().unwrap().acl).contains("ip"));
        assert_eq!(list(restorer, request(Operation::Diff, root, zxid)).await, [""; 0]);
    }

    // A parent whose ACL the restore does not set keeps forbidding children.
    set_acl(other, "/a/small/nested", open_acl()).await;
    delete_all(client, &["/a/small/nested/leaf"]).await;
    set_acl(other, "/a/small/nested", frozen).await;
    assert_eq!(
        list(other, request(Operation::Restore, "/a/small", zxid)).await,
        ["conflict /a/small/nested/leaf"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_or_recreating_a_znode_does_not_open_its_history() {
    let node = node().await;
    let (owner, other) = (&mut node.client().await, &mut node.client().await);
    owner.auth("digest", "ann:secret").await;
    create_all(owner, &["/a", "/a/db", "/a/db/child"]).await;
    owner.set("/a/db/child", b"password").await;
    let zxid = owner.set("/a/db", b"password").await.mzxid;
    delete_all(owner, &["/a/db/child"]).await;
    set_acl(owner, "/a/db", acl(Perms::ALL.0, "auth", "")).await;
    for is_recreated in [false, true] {
        if is_recreated {
            create_all(other, &["/a/db"]).await;
        } else {
            delete_all(other, &["/a/db"]).await;
        }
        for operation in
            [Operation::Read, Operation::Changes, Operation::Diff, Operation::Restore, Operation::Undo]
        {
            for path in ["/a", "/a/db"] {
                let request =
                    HistoryRequest { session: owner.session.session_id, ..request(operation, path, zxid) };
                let response = format!("{:?}", try_call(other, request.clone()).await);
                assert!(
                    !response.contains("password") && !response.contains("/child"),
                    "{request:?}: {response}"
                );
                let response = call(owner, HistoryRequest { apply: false, ..request.clone() }).await;
                assert!(format!("{response:?}").contains("/a/db"), "{request:?}");
            }
        }
        assert_eq!(
            try_call(other, undo_last(AccidentKind::Delete, "/a/db")).await.err,
            ErrorCode::NoAuth.code()
        );
    }
    assert_eq!(list(other, request(Operation::Changes, "/a/db", 0)).await, ["create /a/db"]);
}
