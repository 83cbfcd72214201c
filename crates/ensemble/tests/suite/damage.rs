//! Bit corruption in `__znodes`: a node either serves everything that it acknowledged, or refuses to start and changes nothing.
use base::World;
use ensemble::{Coordinator, EmbeddedClient, EnsembleConfig, RunningEnsemble, Write, ZnodeTopic};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tree::CreateMode;

fn config(dir: &Path, snapshot_every: u64) -> EnsembleConfig {
    let mut config = EnsembleConfig::new(dir.to_owned(), 1, uuid::Uuid::from_u128(7));
    config.snapshot_every = snapshot_every;
    config
}

async fn serving(config: &EnsembleConfig) -> (RunningEnsemble, EmbeddedClient) {
    let node = RunningEnsemble::start(World::system(), config.clone(), None).unwrap();
    node.ensemble().serving().await.unwrap();
    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
    (node, client)
}

/// Fills a directory with the znodes `/n0`, `/n1` and so on, and stops the node.
async fn fill(config: &EnsembleConfig, znodes: usize) {
    let (node, client) = serving(config).await;
    for i in 0..znodes {
        let path = format!("/n{i}");
        client
            .multi(vec![Write::Create { path, data: None, mode: CreateMode::Persistent, acl: None }])
            .await
            .unwrap();
    }
    node.stop().await.unwrap();
}

/// The index of the first missing znode. Asserts that no later one exists.
async fn first_missing(client: &EmbeddedClient, znodes: usize) -> usize {
    let mut missing = None;
    for i in 0..znodes {
        let is_there = client.get(&format!("/n{i}")).await.unwrap().is_some();
        assert!(missing.is_none() || !is_there, "/n{i} outlived one before");
        missing = missing.or((!is_there).then_some(i));
    }
    missing.unwrap_or(znodes)
}

fn log_dir(config: &EnsembleConfig) -> PathBuf {
    config.dir.join("__znodes-0")
}

fn segment(config: &EnsembleConfig) -> PathBuf {
    log_dir(config).join("00000000000000000000.log")
}

/// Every file with its content.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

/// The position of a znode's path in the first segment.
fn place(config: &EnsembleConfig, path: &str) -> usize {
    let content = std::fs::read(segment(config)).unwrap();
    content.windows(path.len()).position(|bytes| bytes == path.as_bytes()).unwrap()
}

fn flip(path: &Path, position: usize) {
    let mut content = std::fs::read(path).unwrap();
    content[position] ^= 1;
    std::fs::write(path, content).unwrap();
}

/// The error of a node that must not start.
fn refusal(config: &EnsembleConfig) -> String {
    let refused = RunningEnsemble::start(World::system(), config.clone(), None).err();
    refused.expect("it does not start").to_string()
}

/// The log is not needed for what a snapshot contains.
#[tokio::test(flavor = "multi_thread")]
async fn corruption_before_a_complete_snapshot_is_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), 40);
    fill(&config, 100).await;
    flip(&segment(&config), place(&config, "/n5"));
    let damaged = files(&log_dir(&config));
    for round in 0..2 {
        let (node, client) = serving(&config).await;
        assert_eq!(first_missing(&client, 100).await, 100);
        // A consumer that reads from the beginning gets the whole tree, from a snapshot and the log after the corruption.
        let topic = ZnodeTopic::new(node.ensemble());
        let mut seen = std::collections::BTreeSet::new();
        let mut offset = 0;
        while offset < topic.high_watermark() {
            let batches = topic.read(offset, 1 << 20, true).unwrap().chunks;
            for batch in log::Batch::iter(batches.concat().into()).map(|batch| batch.unwrap()) {
                assert!(batch.crc_is_valid());
                let mut scratch = log::Scratch::new();
                let records = batch.records(&mut scratch).unwrap().map(|record| record.unwrap());
                seen.extend(records.filter_map(|record| String::from_utf8(record.key?.to_vec()).ok()));
                offset = batch.header().next_offset().max(offset);
            }
        }
        assert!((0..100).all(|i| seen.contains(&format!("/n{i}"))), "round {round}");
        node.stop().await.unwrap();
        let content = std::fs::read(segment(&config)).unwrap();
        assert_eq!(content[..2000], damaged[&segment(&config)][..2000], "the corrupt data is left unchanged");
    }
}

/// No other node has the data, so the operator must decide.
#[tokio::test(flavor = "multi_thread")]
async fn corruption_after_the_newest_snapshot_prevents_startup_until_it_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), u64::MAX >> 1);
    fill(&config, 50).await;
    let position = place(&config, "/n20");
    flip(&segment(&config), position);
    let before = files(&log_dir(&config));
    for _ in 0..2 {
        let text = refusal(&config);
        let file = segment(&config).display().to_string();
        for part in [&file, "at byte", "at offset", "intact transactions follow", "Nothing was changed"] {
            assert!(text.contains(part), "{part:?} is missing in: {text}");
        }
        assert!(files(&log_dir(&config)) == before, "a file has changed");
    }
    flip(&segment(&config), position);
    let (node, client) = serving(&config).await;
    assert_eq!(first_missing(&client, 50).await, 50);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_accept_a_loss() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), u64::MAX >> 1);
    fill(&config, 50).await;
    flip(&segment(&config), place(&config, "/n20"));
    let damaged = std::fs::read(segment(&config)).unwrap();
    let text = refusal(&config);
    let (_, rest) = text.split_once("create the empty file ").unwrap();
    let acceptance = Path::new(rest.split_once(" and restart").unwrap().0);
    std::fs::write(acceptance, "").unwrap();
    for _ in 0..2 {
        let (node, client) = serving(&config).await;
        assert_eq!(first_missing(&client, 50).await, 20);
        let timeline = node.ensemble().timeline().expect("the lost zxids are not used again");
        assert!(timeline.cause == ensemble::TimelineCause::AcceptedLoss && timeline.zxid > 1_000_000);
        assert!(node.ensemble().status().last_zxid.0 > timeline.zxid);
        node.stop().await.unwrap();
        assert!(!acceptance.exists(), "it holds once");
    }
    let aside = log_dir(&config).join("00000000000000000000.log.damaged");
    assert!(std::fs::read(aside).unwrap() == damaged, "what was cut off is kept");
}

/// Corruption after the last recorded flush offset looks like a torn write. The data is truncated, and a copy is kept.
#[tokio::test(flavor = "multi_thread")]
async fn corruption_after_the_recorded_flush_offset_is_truncated_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), u64::MAX >> 1);
    fill(&config, 50).await;
    std::fs::remove_file(log_dir(&config).join(".zoolog_flushed")).unwrap();
    flip(&segment(&config), place(&config, "/n20"));
    let damaged = std::fs::read(segment(&config)).unwrap();
    let (node, client) = serving(&config).await;
    assert_eq!(first_missing(&client, 50).await, 20);
    node.stop().await.unwrap();
    assert!(std::fs::read(log_dir(&config).join("00000000000000000000.log.damaged")).unwrap() == damaged);
}

/// For any bit flipped after shutdown, either everything is served, or nothing is changed and everything is served once the bit
/// is restored.
#[tokio::test(flavor = "multi_thread")]
async fn no_flipped_bit_destroys_data() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), 25);
    fill(&config, 60).await;
    let whole = files(&log_dir(&config));
    let mut outcomes = [0, 0];
    for (path, content) in &whole {
        for at in (0..content.len()).step_by(content.len() / 9 + 1) {
            flip(path, at);
            let before = files(&log_dir(&config));
            let started = RunningEnsemble::start(World::system(), config.clone(), None);
            outcomes[usize::from(started.is_ok())] += 1;
            match started {
                Ok(node) => {
                    node.ensemble().serving().await.unwrap();
                    let client = EmbeddedClient::connect(node.ensemble(), 10_000).await.unwrap();
                    assert_eq!(first_missing(&client, 60).await, 60, "byte {at} of {path:?}");
                    node.abandon().await;
                }
                Err(error) => {
                    assert!(
                        files(&log_dir(&config)) == before,
                        "byte {at} of {path:?} changed files: {error}"
                    );
                }
            }
            std::fs::remove_dir_all(log_dir(&config)).unwrap();
            std::fs::create_dir(log_dir(&config)).unwrap();
            whole.iter().for_each(|(path, content)| std::fs::write(path, content).unwrap());
        }
    }
    assert!(outcomes.iter().all(|count| *count > 3), "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_is_replayed_with_read_ahead_gives_the_same_znodes() {
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), 100_000);
    let (node, client) = serving(&config).await;
    let create = |i| Write::Create {
        path: format!("/n{i}"),
        data: Some(format!("{i:200}").into()),
        mode: CreateMode::Persistent,
        acl: None,
    };
    for first in (0..12_000).step_by(500) {
        let set = Write::Set { path: format!("/n{}", first / 2), data: None, version: -1 };
        client.multi((first..first + 500).map(create).chain([set]).collect()).await.unwrap();
    }
    let mut expected = Vec::new();
    for path in (0..12_000).map(|i| format!("/n{i}")).chain(["/".to_owned()]) {
        expected.push((client.get(&path).await.unwrap().unwrap(), path));
    }
    node.abandon().await;
    let (node, client) = serving(&config).await;
    for (znode, path) in expected {
        assert_eq!(client.get(&path).await.unwrap(), Some(znode), "{path}");
    }
    node.stop().await.unwrap();
}
