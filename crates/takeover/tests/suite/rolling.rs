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
        let is_done = directories(&home).revert(&dying_after(steps), &config(&home)).is_ok();
        if repeats {
            directories(&home).revert(&World::system(), &config(&home)).unwrap();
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
        let is_done = directories(&home).revert(&dying_after(steps), &config(&home)).is_ok();
        assert!(apache_state(&home).is_none_or(|apache| apache == state), "after {steps} steps");
        if repeats {
            directories(&home).revert(&World::system(), &config(&home)).unwrap();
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
    directories(&home).revert(&world, &config(&home)).unwrap();
    let current = fs::read_to_string(home.path("version-2/currentEpoch")).unwrap().parse().unwrap();
    assert!(current << 32 > last_zxid.0);
    home.put(&epochs(current, 100));
    assert_eq!((start(&home, &world).unwrap(), home.tree().last_zxid()), (202, last_zxid));

    directories(&home).revert(&world, &config(&home)).unwrap();
    home.put(&epochs(101, 101));
    assert_eq!((start(&home, &world).unwrap(), home.tree().last_zxid().0 >> 32), (204, 203));
}

#[test]
fn a_node_that_lost_its_log_neither_enrolls_nor_reverts() {
    let (home, world) = (member(&Server::used()), World::system());
    let directories = directories(&home);
    start(&home, &world).unwrap();
    fs::remove_dir_all(home.path("__znodes-0")).unwrap();
    assert!(directories.revert(&world, &config(&home)).is_err());
    directories.prepare_start(&world).unwrap();
    assert!(!directories.is_takeover_due(&SystemDisk).unwrap());
    let left = directories.dry_run(&SystemDisk, &[]).unwrap().report.left;
    assert!(left.iter().any(|line| line.contains("outdated")), "{left:?}");
    directories.take_over(&world).unwrap();
    assert_eq!(fs::read_dir(home.path("__znodes-0")).unwrap().count(), 0);
    assert!(!directories.can_enroll(&SystemDisk) && directories.enrollment(&SystemDisk).unwrap().is_none());
    assert!(directories.revert(&world, &config(&home)).is_err() && directories.is_fenced(&SystemDisk));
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
    directories(&home).revert(&world, &config(&home)).unwrap();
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
    directories(&home).revert(&world, &config(&home)).unwrap();
    lose_log_directory(&home);
    let error = start(&home, &world).unwrap_err().to_string();
    assert!(error.contains("an export that Apache ZooKeeper has not used"), "{error}");
    assert!(!home.path("__znodes-0").exists());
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
    // Without path protection, as in version 0.2.0.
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
