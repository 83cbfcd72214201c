//! The ensemble's part of a cluster link: jumps of the zxids in a running quorum, and the read-only tree.
use crate::cluster::data;
use crate::network::{Cluster, eventually};
use ensemble::link::{ReadStart, StoredState};
use ensemble::{DatedZxid, Ensemble, Refusal, TreeReplay, TreeStream};
use std::sync::Arc;
use tree::{AuthId, Op, Refused, Request, TreeError, Zxid};

const FAR: i64 = 1 << 50;

fn put(path: &str) -> Op {
    Op::Put { path: path.into(), data: Some(path.to_owned().into()) }
}

async fn replicate(cluster: &Cluster, path: &str) -> Zxid {
    let (zxid, _) = cluster.leader_node().write(None, &[], Request::Op(put(path))).await.unwrap();
    eventually(|| cluster.nodes().all(|node| data(node, path).is_some())).await;
    zxid
}

async fn jump(node: &Ensemble, past: i64) -> Result<Zxid, Refusal> {
    node.read(|view| StoredState::of(view.tree())).commit(node, Vec::new(), Zxid(past)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_jump_is_replicated_and_survives_restarts_backups_and_archiving() {
    let mut cluster = Cluster::start_with(3, |config| config.snapshots_kept = 1).await;
    replicate(&cluster, "/before").await;
    let absent = cluster.follower_index();
    cluster.kill(absent).await;
    assert!(jump(&cluster.follower(), FAR).await.unwrap().0 > FAR);
    cluster.restart(absent).await;
    let after = replicate(&cluster, "/after").await;
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.restart_all().await;
    assert!(replicate(&cluster, "/restarted").await > after && after.0 > FAR);
    assert!((0..3).all(|index| !cluster.is_marked_as_damaged(index)));

    let node = cluster.node(absent);
    for _is_archived in [false, true] {
        let (mut stream, mut replay) = (TreeStream::new(node, Some(0)), TreeReplay::new(None));
        while let Some(bytes) = stream.read(1).unwrap() {
            assert!(
                log::CheckedBatches::new(bytes).all(|it| replay.apply(&it.unwrap()).unwrap().is_continue())
            );
        }
        assert!(replay.tree().unwrap().get("/restarted").is_some());
        let (log, mut zxids) = (node.retained_log(&|| Ok(())).unwrap(), Vec::new());
        let visit = |txn: &tree::Txn| -> std::io::Result<()> {
            zxids.push(txn.zxid);
            Ok(())
        };
        log.read_transactions(Zxid(FAR / 2), after, |path| path == "/after", visit).unwrap();
        assert_eq!(zxids, [after]);
        assert!(log.transaction_at(Zxid(FAR / 2)).unwrap().zxid.0 < FAR / 2);
        node.write_snapshot().unwrap();
    }
    assert!(cluster.entry_ending_with(absent, ".log.history").exists());
    cluster.stop().await;
}

async fn jump_sent_by(node: &Ensemble) -> Option<DatedZxid> {
    let auth = Arc::new(vec![AuthId::superuser()]);
    node.read_for_link(&auth, ReadStart::Start, Vec::new()).await.unwrap().furthest_jump
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_sends_its_recorded_jump_or_a_timeline_that_is_further_ahead() {
    let mut cluster = Cluster::start(3).await;
    assert_eq!(jump_sent_by(&cluster.leader_node()).await, None);
    for (zxid, is_furthest) in [(5_000, false), (FAR, true)] {
        let node = cluster.leader_node();
        let recorded = DatedZxid { zxid, time_ms: node.world().clock.wall_ms() };
        let mut stored = StoredState::latest(&node).await.unwrap();
        stored.state.record_jump(Some(recorded), recorded.time_ms);
        stored.commit(&node, Vec::new(), Zxid::NONE).await.unwrap();
        assert_eq!(jump_sent_by(&node).await, Some(recorded));
        drop(node);
        replicate(&cluster, &format!("/{zxid}")).await;
        for index in 0..3 {
            cluster.kill(index).await;
        }
        let timeline = cluster.recover(0);
        cluster.converge(&[0]).await;
        let expected = if is_furthest { recorded } else { timeline.into() };
        assert_eq!(jump_sent_by(cluster.node(0)).await, Some(expected));
        cluster.converge(&[1, 2]).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uncommitted_jump_is_truncated() {
    // With shortcuts, a leader that is cut off between two fetches may never append the jump.
    let mut cluster = Cluster::start_with(3, |config| config.shortcuts = false).await;
    replicate(&cluster, "/before").await;
    let (old, node) = (cluster.leader(), cluster.leader_node());
    cluster.cut_off(old);
    assert_eq!(jump(&node, FAR).await, Err(Refusal::NotServing));
    assert!(cluster.entry_ending_with(old, &format!("{FAR}.log")).exists());
    cluster.kill(old).await;
    cluster.heal(old);
    let (connected, _) = crate::cluster::connect(cluster.node((old + 1) % 3)).await;
    drop(connected);
    for path in ["/truncated", "/reopened"] {
        cluster.restart(old).await;
        assert!(replicate(&cluster, path).await.0 < FAR);
        cluster.kill(old).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_client_write_is_ordered_after_the_read_only_marker() {
    let cluster = Cluster::start(3).await;
    let (leader, follower) = (cluster.leader_node(), cluster.follower());
    let mut stored = StoredState::latest(&leader).await.unwrap();
    let mut stale = stored.clone();
    let refused = |index| Err(Refusal::Tree(Refused { error: TreeError::NotReadOnly, index }));
    let (marked, concurrent) = tokio::join!(
        biased;
        stored.commit(&leader, StoredState::restrict_writes(Some(&["/open".to_owned()])), Zxid::NONE),
        leader.write(None, &[], Request::Op(put("/a"))),
    );
    assert!(marked.is_ok());
    assert_eq!(concurrent, refused(0));
    let super_user = [AuthId::superuser(), AuthId::new("ip", "::1")];
    for op in [put("/opened"), Op::Remove { path: tree::READ_ONLY.into() }] {
        assert_eq!(
            follower.write(None, &super_user, Request::Multi(vec![put("/open"), op])).await,
            refused(1)
        );
    }
    assert!(stale.commit(&follower, StoredState::restrict_writes(None), Zxid(FAR)).await.is_err());
    assert!(replicate(&cluster, "/open").await.0 < FAR);
    stored.commit(&follower, StoredState::restrict_writes(None), Zxid::NONE).await.unwrap();
    replicate(&cluster, "/a").await;
    cluster.stop().await;
}
