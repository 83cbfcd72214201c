//! Every step of a rolling migration can be interrupted, and then be repeated or undone.
use crate::apache::{Server, State};
use crate::crashes::dying_after;
use crate::home::{Files, Home, state_of};
use base::{SystemDisk, World};
use ensemble::{Conversion, EnsembleConfig, RunningEnsemble};
use std::fs;
use takeover::{Directories, Result};
use tree::{AclList, Create, CreateMode, Op, Request};

fn directories(home: &Home) -> Directories {
    Directories { is_standalone: false, ..home.directories() }
}

fn config(home: &Home) -> EnsembleConfig {
    EnsembleConfig::new(home.path(""), 1, uuid::Uuid::from_u128(1))
}

fn epochs(current: i64, accepted: i64) -> Files {
    let file = |name: &str, epoch: i64| (name.to_owned(), epoch.to_string().into_bytes());
    [file("currentEpoch", current), file("acceptedEpoch", accepted)].into()
}

fn member(server: &Server) -> Home {
    let home = Home::with(&server.files());
    home.put(&epochs(server.last >> 32, server.last >> 32));
    home
}

/// What a starting node does with its directories. Returns the epoch of its enrollment.
fn start(home: &Home, world: &World) -> Result<i32> {
    let (directories, disk) = (directories(home), &*world.disk);
    if directories.needs_preparation(disk)? {
        directories.prepare_start(world)?;
    }
    if directories.is_takeover_due(disk)? {
        directories.take_over(world)?;
    }
    if directories.can_enroll(disk) {
        directories.enroll(disk, 1, [1].into())?;
    }
    assert!(directories.is_fenced(disk));
    Ok(directories.enrollment(disk)?.expect("the node is enrolled").epoch)
}

/// A node that has been elected and has committed a write.
async fn migrated() -> (Home, State) {
    let home = member(&Server::used());
    let conversion = Some(Conversion::new([1], start(&home, &World::system()).unwrap()));
    let node = RunningEnsemble::start(World::system(), EnsembleConfig { conversion, ..config(&home) }, None)
        .unwrap();
    node.ensemble().serving().await.unwrap();
    let create = Create {
        path: "/new".into(),
        data: None,
        acl: AclList::open(),
        mode: CreateMode::Persistent,
        ttl_ms: None,
    };
    node.ensemble().write(None, &[tree::AuthId::superuser()], Request::Op(Op::Create(create))).await.unwrap();
    node.stop().await.unwrap();
    drop(node);
    let state = state_of(&home.tree());
    (home, state)
}

/// What Apache ZooKeeper would load; `None` behind the fence.
fn apache_state(home: &Home) -> Option<State> {
    let paths = fs::read_dir(home.path("version-2")).unwrap().map(|entry| entry.unwrap().path());
    let file =
        |path: std::path::PathBuf| Some((path.file_name()?.to_str()?.to_owned(), fs::read(&path).ok()?));
    let is_fenced = directories(home).is_fenced(&SystemDisk);
    let files = paths.filter_map(file).filter(|(name, _)| name != "exportedEpoch");
    (!is_fenced).then(|| Home::with(&files.collect()).take_over().unwrap())
}

#[test]
fn an_interrupted_enrollment_uses_what_apache_has_written_since() {
    for steps in 0.. {
        let mut server = Server::used();
        let home = member(&server);
        let is_done = start(&home, &dying_after(steps)).is_ok();
        if !directories(&home).is_fenced(&SystemDisk) {
            server.elect();
            home.put(&epochs(server.last >> 32, server.last >> 32));
        }
        let epoch = start(&home, &World::system()).unwrap();
        assert_eq!(i64::from(epoch), 2 * (server.last >> 32) + 2, "after {steps} steps");
        assert!(home.tree().last_zxid().0 >> 32 > 2 * (server.last >> 32), "after {steps} steps");
        assert_eq!(state_of(&home.tree()), server.state, "after {steps} steps");
        if is_done {
            return;
        }
    }
}

#[test]
fn an_interrupted_revert_of_an_unused_node_can_be_repeated_or_undone() {
    for (steps, repeats) in (0..).flat_map(|steps| [(steps, true), (steps, false)]) {
        let server = Server::used();
        let home = member(&server);
        start(&home, &World::system()).unwrap();
        let is_done = directories(&home).revert(&dying_after(steps), &config(&home), None).is_ok();
        if repeats {
            directories(&home).revert(&World::system(), &config(&home), None).unwrap();
            assert_eq!(apache_state(&home).as_ref(), Some(&server.state), "after {steps} steps");
        }
        start(&home, &World::system()).unwrap();
        assert_eq!(state_of(&home.tree()), server.state, "after {steps} steps");
        if is_done && !repeats {
            return;
        }
    }
}

#[tokio::test]
async fn an_interrupted_export_can_be_repeated_or_undone_and_is_never_partly_visible() {
    for (steps, repeats) in (0..).flat_map(|steps| [(steps, true), (steps, false)]) {
        let (home, state) = migrated().await;
        let last_zxid = home.tree().last_zxid();
        let is_done = directories(&home).revert(&dying_after(steps), &config(&home), None).is_ok();
        assert!(apache_state(&home).is_none_or(|apache| apache == state), "after {steps} steps");
        if repeats {
            directories(&home).revert(&World::system(), &config(&home), None).unwrap();
            assert_eq!(apache_state(&home).as_ref(), Some(&state), "after {steps} steps");
            // The return to the node's own log is interrupted too.
            let _interrupted = start(&home, &dying_after(steps));
        }
        start(&home, &World::system()).unwrap();
        assert_eq!(
            (state_of(&home.tree()), home.tree().last_zxid()),
            (state, last_zxid),
            "after {steps} steps"
        );
        if is_done && !repeats {
            return;
        }
    }
}

#[tokio::test]
async fn an_export_is_converted_again_only_after_apache_has_begun_an_epoch() {
    let (home, _) = migrated().await;
    let (last_zxid, world) = (home.tree().last_zxid(), World::system());
    directories(&home).revert(&world, &config(&home), None).unwrap();
    let current = fs::read_to_string(home.path("version-2/currentEpoch")).unwrap().parse().unwrap();
    assert!(current << 32 > last_zxid.0);
    home.put(&epochs(current, 100));
    assert_eq!((start(&home, &world).unwrap(), home.tree().last_zxid()), (202, last_zxid));

    directories(&home).revert(&world, &config(&home), None).unwrap();
    home.put(&epochs(101, 101));
    assert_eq!((start(&home, &world).unwrap(), home.tree().last_zxid().0 >> 32), (204, 203));
}

#[test]
fn a_node_that_lost_its_log_neither_enrolls_nor_reverts() {
    let (home, world) = (member(&Server::used()), World::system());
    let directories = directories(&home);
    start(&home, &world).unwrap();
    fs::remove_dir_all(home.path("__znodes-0")).unwrap();
    assert!(directories.revert(&world, &config(&home), None).is_err());
    directories.prepare_start(&world).unwrap();
    assert!(!directories.is_takeover_due(&SystemDisk).unwrap());
    let left = directories.dry_run(&SystemDisk, &[]).unwrap().report.left;
    assert!(left.iter().any(|line| line.contains("outdated")), "{left:?}");
    directories.take_over(&world).unwrap();
    assert_eq!(fs::read_dir(home.path("__znodes-0")).unwrap().count(), 0);
    assert!(!directories.can_enroll(&SystemDisk) && directories.enrollment(&SystemDisk).unwrap().is_none());
    assert!(directories.revert(&world, &config(&home), None).is_err() && directories.is_fenced(&SystemDisk));
}

fn lose_log_directory(home: &Home) {
    for path in ["__znodes-0", ".zoolog_migration"].map(|name| home.path(name)) {
        if path.exists() {
            fs::remove_dir_all(path).unwrap();
        }
    }
}

#[tokio::test]
async fn the_export_of_a_resumed_node_is_never_converted() {
    let ((home, _), world) = (migrated().await, World::system());
    directories(&home).revert(&world, &config(&home), None).unwrap();
    start(&home, &world).unwrap();
    lose_log_directory(&home);
    assert!(!directories(&home).is_takeover_due(&SystemDisk).unwrap());
    fs::remove_file(home.path("version-2/log.7fffffffffffffff")).unwrap();
    assert!(!directories(&home).is_takeover_due(&SystemDisk).unwrap());
    assert!(!home.path("version-2/currentEpoch").exists());
}

#[tokio::test]
async fn an_unused_export_is_refused_without_the_saved_log() {
    let ((home, _), world) = (migrated().await, World::system());
    directories(&home).revert(&world, &config(&home), None).unwrap();
    lose_log_directory(&home);
    let error = start(&home, &world).unwrap_err().to_string();
    assert!(error.contains("an export that Apache ZooKeeper has not used"), "{error}");
    assert!(!home.path("__znodes-0").exists());
}

#[tokio::test]
async fn a_second_attempt_converts_the_restored_files_and_keeps_the_first_log() {
    let ((home, _), world) = (migrated().await, World::system());
    directories(&home).revert(&world, &config(&home), None).unwrap();
    let left = directories(&home).dry_run(&SystemDisk, &[]).unwrap().report.left;
    assert!(left.iter().any(|line| line.contains("resumes its own log")), "{left:?}");
    let mut server = Server::used();
    server.elect();
    server.serve(&[(3, 0, 1), (3, 1, 1), (3, 5, 2)]);
    fs::remove_dir_all(home.path("version-2")).unwrap();
    home.put(&server.files());
    home.put(&epochs(server.last >> 32, server.last >> 32));
    start(&home, &world).unwrap();
    assert_eq!(state_of(&home.tree()), server.state);
    assert!(home.path(".zoolog_superseded").exists());
}

#[tokio::test]
async fn an_export_that_a_standalone_server_has_continued_is_refused() {
    let ((home, _), world) = (migrated().await, World::system());
    directories(&home).revert(&world, &config(&home), None).unwrap();
    let epoch: i64 = fs::read_to_string(home.path("version-2/currentEpoch")).unwrap().parse().unwrap();
    home.put(&[(format!("log.{:x}", (epoch << 32) + 100), Vec::new())].into());
    assert!(start(&home, &world).unwrap_err().to_string().contains("outside its ensemble"));
}

#[tokio::test]
async fn a_revert_is_refused_without_the_data_directory_or_into_another_history() {
    let ((home, _), world) = (migrated().await, World::system());
    let node = RunningEnsemble::start(World::system(), config(&home), None).unwrap();
    node.ensemble().serving().await.unwrap();
    assert!(node.ensemble().record_migration(&[1].into()).await);
    node.stop().await.unwrap();
    drop(node);
    let unmounted = Directories { data_dir: Some(home.path("empty")), ..directories(&home) };
    let error = unmounted.revert(&world, &config(&home), None).unwrap_err().to_string();
    assert!(error.contains("Mount the node's dataDir"), "{error}");
    let revert = |zxid| directories(&home).revert(&world, &config(&home), Some(tree::Zxid(zxid)));
    assert!(revert(0x1_0000_0005).unwrap_err().to_string().contains("without this node's writes"));
    assert!(directories(&home).is_fenced(&SystemDisk));
    revert(100 << 32).unwrap();
}

#[tokio::test]
async fn the_way_back_to_3_4_has_no_containers() {
    let ((home, _), world) = (migrated().await, World::system());
    let node = RunningEnsemble::start(World::system(), config(&home), None).unwrap();
    let ensemble = node.ensemble();
    ensemble.serving().await.unwrap();
    assert!(ensemble.record_migration(&[1].into()).await && ensemble.record_migrated_release("3.4.14").await);
    let create = Create {
        path: "/box".into(),
        data: None,
        acl: AclList::open(),
        mode: CreateMode::Container,
        ttl_ms: None,
    };
    ensemble.write(None, &[], Request::Op(Op::Create(create))).await.unwrap();
    node.stop().await.unwrap();
    drop(node);
    let left = directories(&home).revert(&world, &config(&home), None).unwrap().left;
    assert!(left.iter().any(|line| line.contains("become persistent")), "{left:?}");
    assert_eq!(apache_state(&home).unwrap().nodes["/box"].owner, 0);
}

#[test]
fn a_member_whose_logs_are_elsewhere_is_refused_and_the_fence_is_in_both_directories() {
    let mut server = Server::new(true);
    server.elect();
    server.serve(&[(3, 0, 1); 4]);
    let (home, world) = (member(&server), World::system());
    assert_eq!(directories(&home).snapshot_without_logs(&SystemDisk).unwrap(), None);
    fs::create_dir_all(home.path("moved/version-2")).unwrap();
    let log = |dir: &str| home.path(dir).join(server.log_name());
    fs::rename(log("version-2"), log("moved/version-2")).unwrap();
    assert_eq!(directories(&home).snapshot_without_logs(&SystemDisk).unwrap(), Some(tree::Zxid(0)));
    let separate = Directories { znodes: home.path("logs"), ..directories(&home) };
    for (directories, text) in
        [(&directories(&home), "no transaction log was found"), (&separate, "Mount the dataLogDir")]
    {
        for error in
            [directories.dry_run(&SystemDisk, &[]).unwrap_err(), directories.take_over(&world).unwrap_err()]
        {
            assert!(error.to_string().contains(text), "{error}");
        }
    }
    separate.fence(&SystemDisk).unwrap();
    assert!(home.path("logs/version-2/log.7fffffffffffffff").exists());
}

#[test]
fn a_member_that_never_logged_a_transaction_is_converted() {
    let mut server = Server::new(true);
    server.elect();
    let mut files = server.files();
    files.retain(|name, _| !name.starts_with("log."));
    files.extend(epochs(1, 1));
    assert_eq!(Home::with(&files).take_over(), Ok(server.state));
}

#[test]
fn the_logs_are_compared_with_the_digests_of_a_running_server() {
    use takeover::zookeeper::DigestComparison::{Different, Equal, Unknown};
    let mut server = Server::new(true);
    server.serve(&[(3, 0, 1); 4]);
    let home = Home::with(&server.files());
    let log = fs::read(home.path("version-2/log.1")).unwrap();
    // The digest is the last field of the third entry, before its end mark.
    let end = server.history[2].0 - 1;
    let digest = u64::from_be_bytes(log[end - 8..end].try_into().unwrap());
    let compare = |served: &[(i64, u64)]| {
        home.directories().compare_digests(&SystemDisk, &served.iter().copied().collect()).unwrap()
    };
    assert_eq!(compare(&[(3, digest), (128, 1)]), Equal(tree::Zxid(3)));
    assert_eq!(compare(&[(3, digest + 1)]), Different(tree::Zxid(3)));
    assert_eq!([compare(&[(128, digest)]), compare(&[])], [Unknown; 2]);
}

#[test]
fn the_fence_of_an_offline_conversion_can_be_repeated_after_a_failed_write() {
    for steps in 0.. {
        let home = Home::with(&Server::used().files());
        home.take_over().unwrap();
        let is_done = home.directories().fence_converted_files(&*dying_after(steps).disk).is_ok();
        home.directories().require_one_history(&SystemDisk).unwrap();
        home.directories().fence_converted_files(&SystemDisk).unwrap();
        assert!(home.directories().has_fenced_conversion(&SystemDisk), "after {steps} steps");
        if is_done {
            return;
        }
    }
}

#[test]
fn a_waiting_node_needs_a_majority_of_the_old_voters_in_its_configuration() {
    let home = member(&Server::used());
    let directories = directories(&home);
    directories.take_over(&World::system()).unwrap();
    let enrollment = directories.enroll(&SystemDisk, 1, [1, 2, 3].into()).unwrap();
    assert!(directories.require_old_voters(&SystemDisk, &enrollment, &[1, 2].into()).is_ok());
    assert!(directories.require_old_voters(&SystemDisk, &enrollment, &[1, 4, 5].into()).is_err());
}

#[test]
fn an_ensemble_without_a_snapshot_is_converted_from_its_first_transaction() {
    for elections in [1, 3] {
        let mut server = Server::new(false);
        (0..elections).for_each(|_| server.elect());
        server.serve(&[(3, 0, 1); 4]);
        let first_log = server.log_name().to_owned();
        server.elect();
        server.serve(&[(3, 1, 1); 4]);
        let mut files = server.files();
        files.remove("snapshot.0");
        assert!(Home::with(&files).take_over().unwrap_err().contains("no snapshot"), "dataDir is missing");
        files.extend(epochs(server.last >> 32, server.last >> 32));
        assert_eq!(Home::with(&files).take_over(), Ok(server.state.clone()));
        files.remove(&first_log);
        assert!(Home::with(&files).take_over().unwrap_err().contains("depends on earlier ones"));
    }
}

#[tokio::test]
async fn only_a_node_can_record_a_migration() {
    let home = Home::with(&Files::new());
    let node = RunningEnsemble::start(World::system(), config(&home), None).unwrap();
    let (ensemble, superuser) = (node.ensemble(), tree::AuthId::superuser());
    ensemble.serving().await.unwrap();
    let create = |path: &str, acl| {
        let data = Some(b"1".to_vec().into());
        Request::Op(Op::Create(Create {
            path: path.into(),
            data,
            acl,
            mode: CreateMode::Persistent,
            ttl_ms: None,
        }))
    };
    // Without path protection.
    let paths = [ensemble::MIGRATION_ZNODE, "/zookeeper/migration/open"];
    for path in paths {
        ensemble.write(None, &[], create(path, AclList::open())).await.unwrap();
    }
    assert!(!ensemble.is_migrating());
    for path in paths.into_iter().rev() {
        let delete = Request::Op(Op::Delete { path: path.into(), version: tree::ANY_VERSION });
        ensemble.write(None, std::slice::from_ref(&superuser), delete).await.unwrap();
    }

    assert!(ensemble.record_migration(&[1].into()).await && ensemble.is_migrating());
    assert_eq!(ensemble.revert_obstacle(), None);
    let acl = ensemble.read(|view| view.tree().get(paths[0]).unwrap().acl().clone());
    let super_client = [tree::Id::new("ip", "127.0.0.1"), superuser.clone()];
    assert!(ensemble.write(None, &super_client, create("/copy", acl)).await.is_err());

    let other_voters =
        Op::SetData { path: paths[0].into(), data: Some(b"1,2".to_vec().into()), version: tree::ANY_VERSION };
    ensemble.write(None, &[superuser], Request::Op(other_voters)).await.unwrap();
    assert!(ensemble.revert_obstacle().is_some_and(|it| it.contains("the voters have changed")));
    node.stop().await.unwrap();
}
