//! The stores against a directory and a mock server. Each client has static keys and a loopback endpoint.
mod cloud;
mod encryption;
mod marks;
mod mock;

use crate::store::PART_BYTES;
use crate::{Chunk, PartitionId, RemoteError, Reporter, SegmentId, Store};
use bytes::Bytes;
use mock::{BUCKET, Server};
use settings::BrokerConfig;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// The process's own environment is not used.
fn open(settings: Pairs<'_>, variables: Pairs<'_>, reporter: Option<Reporter>) -> Result<Store, String> {
    let (config, _) = BrokerConfig::from_file(settings.iter().copied()).unwrap();
    let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    crate::open::open_in(&config, &variables, reporter)
}

/// Keys are given without `remote.log.storage.`.
fn s3_with(server: &Server, settings: Pairs<'_>, variables: Pairs<'_>, reporter: Option<Reporter>) -> Store {
    let (url, endpoint) = (format!("s3://{BUCKET}/prefix"), format!("http://127.0.0.1:{}", server.port));
    let defaults = [
        ("url", &*url),
        ("s3.endpoint", &*endpoint),
        ("s3.access.key.id", "test-id"),
        ("s3.secret.access.key", "test-secret"),
    ];
    let all: Vec<_> = defaults
        .iter()
        .chain(settings)
        .map(|(key, value)| (format!("remote.log.storage.{key}"), *value))
        .collect();
    open(&all.iter().map(|(key, value)| (key.as_str(), *value)).collect::<Vec<_>>(), variables, reporter)
        .unwrap()
}

fn s3(server: &Server, settings: Pairs<'_>) -> Store {
    s3_with(server, settings, &[], None)
}

fn gcs(server: &Server) -> Store {
    let key = tempfile::NamedTempFile::new().unwrap();
    let pair = aws_lc_rs::rsa::KeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
    let der: aws_lc_rs::encoding::Pkcs8V1Der<'_> = aws_lc_rs::encoding::AsDer::as_der(&pair).unwrap();
    let pem = rcgen::KeyPair::try_from(der.as_ref()).unwrap().serialize_pem();
    let account = serde_json::json!({
        "type": "service_account", "private_key": pem, "private_key_id": "1", "client_email": "test@example.invalid",
    });
    std::fs::write(key.path(), account.to_string()).unwrap();
    let settings = [
        ("remote.log.storage.url", &*format!("gs://{BUCKET}/prefix")),
        ("remote.log.storage.gcs.endpoint", &*format!("http://127.0.0.1:{}", server.port)),
        ("remote.log.storage.gcs.credentials.file", key.path().to_str().unwrap()),
    ];
    open(&settings, &[], None).unwrap()
}

fn directory(path: &Path, settings: Pairs<'_>) -> Result<Store, String> {
    let url = format!("file://{}", path.display());
    open(&[&[("remote.log.storage.url", &*url)], settings].concat(), &[], None)
}

/// The period of 251 shows parts that are in the wrong order.
fn data(bytes: usize) -> Bytes {
    Bytes::from((0..251).collect::<Vec<u8>>().repeat(bytes / 251 + 1)).slice(..bytes)
}

async fn keys(store: &Store, directory: &str) -> Vec<String> {
    store.list(directory).await.unwrap().into_iter().map(|object| object.key).collect()
}

/// What every kind of bucket must do.
async fn check_operations(store: &Store) {
    let large = data(2 * PART_BYTES + 5);
    store.put("a/b/large", large.clone()).await.unwrap();
    assert!(store.get("a/b/large", 0..u32::MAX.into()).await.unwrap() == large);
    for text in ["first", "second"] {
        store.put_if_absent("a/once", text.into()).await.unwrap();
        store.put("ab/replaced", text.into()).await.unwrap();
    }
    assert_eq!(store.get("a/once", 1..100).await.unwrap(), "irst");
    assert_eq!(store.get("ab/replaced", 0..100).await.unwrap(), "second");
    assert_eq!(store.get("a/none", 0..1).await, Err(RemoteError::NotFound("a/none".to_owned())));

    let mut aborted = store.writer("a/aborted").unwrap();
    aborted.write(large.clone()).await.unwrap();
    drop(aborted);
    assert_eq!(keys(store, "a").await, ["a/b/large", "a/once"]);
    assert_eq!(store.list("a/b").await.unwrap()[0].bytes, large.len() as u64);

    let (sender, mut pieces) = tokio::sync::mpsc::channel(3);
    store.get_pieces("a/once", 1, vec![1, 2, 2], sender).await.unwrap();
    assert_eq!(
        [pieces.recv().await, pieces.recv().await, pieces.recv().await],
        [Some("i".into()), Some("rs".into()), None]
    );

    store.delete(&["a/none", "a/once", "a/b/large"].map(str::to_owned)).await.unwrap();
    assert!(keys(store, "a").await.is_empty() && keys(store, "never").await.is_empty());
    check_empty_objects(store).await;
}

async fn check_empty_objects(store: &Store) {
    let partition = PartitionId { topic_id: uuid::Uuid::from_u128(7), index: 0 };
    let segment = SegmentId { base_offset: 0, end_offset: 1, leader_epoch: 0, nonce: 1 };
    let chunk = Chunk { position: 10, bytes: 10, end_offset: 1, max_timestamp: 0, crc: 0 };
    for key in ["owner", &partition.metadata_key(segment), &partition.log_key(segment)] {
        store.put(key, Bytes::new()).await.unwrap();
    }
    let mut errors = vec![
        store.owner().await.err(),
        store.metadata(partition, segment).await.err(),
        store.chunk(partition, segment, chunk).await.err(),
    ];
    store.chunks(partition, segment, &[chunk], |_, result| errors.push(result.err())).await;
    assert!(
        errors.len() == 4 && errors.iter().all(|it| matches!(it, Some(RemoteError::Corrupt { .. }))),
        "{errors:?}"
    );
}

#[tokio::test]
async fn s3_has_all_operations() {
    let server = Server::start(None);
    check_operations(&s3(&server, &[])).await;
    assert!(server.state.objects.lock().keys().all(|key| key.starts_with("prefix/")));
}

#[tokio::test]
async fn gcs_has_all_operations() {
    let server = Server::start(None);
    check_operations(&gcs(&server)).await;
    assert_eq!(server.count(|request| !request.headers["authorization"].starts_with("Bearer ey")), 0);
}

#[tokio::test]
async fn a_directory_has_all_operations() {
    let parent = tempfile::tempdir().unwrap();
    check_operations(&directory(&parent.path().join("new/bucket"), &[]).unwrap()).await;
}

#[tokio::test]
async fn a_directory_is_private_to_its_owner_and_keeps_no_empty_directories() {
    let root = tempfile::tempdir().unwrap();
    let (store, path) = (directory(root.path(), &[]).unwrap(), |key: &str| root.path().join(key));
    // As an earlier version has left it.
    std::fs::create_dir(path("backup")).unwrap();
    std::fs::set_permissions(path("backup"), PermissionsExt::from_mode(0o755)).unwrap();
    store.put("backup/log/large", data(PART_BYTES + 1)).await.unwrap();
    store.put_if_absent("owner", data(1)).await.unwrap();
    let modes = ["backup", "backup/log", "backup/log/large", "owner"]
        .map(|key| path(key).metadata().unwrap().permissions().mode());
    assert_eq!(modes.map(|mode| mode & 0o777), [0o700, 0o700, 0o600, 0o600]);
    store.delete(&["backup/log/large".to_owned(), "owner".to_owned()]).await.unwrap();
    assert_eq!(root.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_directory_with_the_setgid_bit_is_shared_with_its_group_only() {
    let mode_of = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o7777;
    for (root_mode, below, granted) in
        [(0o2775, "", 0o070), (0o2750, "", 0o050), (0o2770, "new/bucket", 0o070), (0o775, "", 0)]
    {
        let root = tempfile::tempdir().unwrap();
        // A directory with the default mode shows what the umask allows.
        std::fs::create_dir(root.path().join("probe")).unwrap();
        let group = granted & mode_of(&root.path().join("probe"));
        std::fs::set_permissions(root.path(), PermissionsExt::from_mode(root_mode)).unwrap();
        let bucket = root.path().join(below);
        let store = directory(&bucket, &[]).unwrap();
        store.put_if_absent("owner", data(1)).await.unwrap();
        // As an earlier version has left it.
        std::fs::create_dir(bucket.join("backup")).unwrap();
        std::fs::set_permissions(bucket.join("backup"), PermissionsExt::from_mode(0o2755)).unwrap();
        store.put("backup/log/full", data(1)).await.unwrap();
        let [owner, object, created, existing] =
            ["owner", "backup/log/full", "backup/log", "backup"].map(|key| mode_of(&bucket.join(key)));
        assert_eq!([owner, object], [0o600 | (group & 0o060); 2], "{root_mode:o}");
        assert_eq!([created & 0o777, existing], [0o700 | group, 0o2700 | (granted & 0o050)], "{root_mode:o}");
    }
}

#[tokio::test]
async fn a_directory_that_hangs_times_out() {
    let root = tempfile::tempdir().unwrap();
    let store = directory(root.path(), &[("remote.log.storage.idle.timeout.ms", "100")]).unwrap();
    // Opening a FIFO blocks until it has a writer.
    let fifo = root.path().join("fifo");
    assert!(std::process::Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    assert!(store.get("fifo", 0..1).await.unwrap_err().to_string().contains("no progress"));
    std::fs::File::options().read(true).write(true).open(fifo).unwrap();
}
