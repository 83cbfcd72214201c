//! Encrypted backups.
use super::*;
use crate::backup::{BackupObject, BackupReader, BackupWriter};
use crate::{decode_document, encode_document};
use log::Batch;
use serde_json::Value;

const OLD: &str = "b2xkIGtleSBvbGQga2V5IG9sZCBrZXkgb2xkIGtleSE=";
const NEW: &str = "bmV3IGtleSBuZXcga2V5IG5ldyBrZXkgbmV3IGtleSE=";
const CHUNKS: [&str; 2] = ["the first password", "the second password"];

fn with_keys(root: &Path, text: &str) -> Result<Store, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    directory(root, &[("remote.backup.encryption.key.file", file.path().to_str().unwrap())])
}

/// Returns the batches of the object.
async fn write(store: &Store, key: &str) -> Vec<Bytes> {
    let mut writer = BackupWriter::new(store, key.to_owned()).unwrap();
    for chunk in CHUNKS {
        writer.write(chunk.as_bytes()).await.unwrap();
    }
    let bytes = writer.finish().await.unwrap();
    let batches = Batch::iter(store.get(key, 0..bytes).await.unwrap()).map(Result::unwrap);
    batches.inspect(|batch| assert!(batch.crc_is_valid())).map(|batch| batch.to_bytes()).collect()
}

async fn read(store: &Store, key: &str) -> Result<Vec<Bytes>, RemoteError> {
    let bytes = store.get(key, 0..1 << 20).await?.len() as u64;
    let object = BackupObject { key: key.to_owned(), bytes, base_offset: None, end_offset: 1, time_ms: 0 };
    let (mut reader, mut chunks) = (BackupReader::new(store, &object), Vec::new());
    while let Some(chunk) = reader.read().await? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

#[tokio::test]
async fn a_backup_is_record_batches_that_only_its_key_decrypts() {
    let root = tempfile::tempdir().unwrap();
    let [old, rotated, new] = [OLD, &format!("# current\n{NEW}\n\n{OLD}\r\n"), NEW]
        .map(|text| with_keys(root.path(), text).unwrap());
    let none = directory(root.path(), &[]).unwrap();
    let has_password = |batches: &[Bytes]| String::from_utf8_lossy(&batches.concat()).contains("password");
    assert!(has_password(&write(&none, "none").await));
    let batches = write(&old, "old").await;
    assert!(batches.len() == 3 && !has_password(&batches));
    assert_ne!(write(&old, "old").await[0], batches[0], "a repeated name must get another key");
    write(&rotated, "new").await;

    let result = read(&old, "none").await;
    assert!(
        matches!(&result, Err(RemoteError::Encryption(text)) if text.contains("--allow-unencrypted")),
        "{result:?}"
    );
    let old = old.with_unencrypted_backups(true);
    for (store, key) in [(&old, "old"), (&rotated, "old"), (&rotated, "new"), (&new, "new"), (&old, "none")] {
        assert_eq!(read(store, key).await.unwrap(), CHUNKS);
    }
    assert!(old.has_read_unencrypted_backup() && !rotated.has_read_unencrypted_backup());
    for (store, advice) in [(&none, "set remote.backup.encryption.key.file"), (&new, "add that key")] {
        let result = read(store, "old").await;
        assert!(matches!(&result, Err(RemoteError::Encryption(text)) if text.contains(advice)), "{result:?}");
    }
}

#[tokio::test]
async fn changes_with_a_correct_crc_are_detected() {
    let root = tempfile::tempdir().unwrap();
    let store = with_keys(root.path(), OLD).unwrap();
    let (earlier, batches) = (write(&store, "key").await, write(&store, "key").await);
    let edited = |index: usize, edit: &dyn Fn(&mut Value, &mut Vec<u8>)| {
        let (mut value, mut attachment) = decode_document("key", &batches[index]).unwrap();
        edit(&mut value, &mut attachment);
        encode_document("key", &value, &attachment).unwrap()
    };
    let [first, second, end] = [0, 1, 2].map(|index| batches[index].clone());
    let unencrypted_end = edited(1, &|value, data| {
        value["encryption"] = Value::Null;
        data.clear();
    });
    for (key, changed) in [
        ("key", vec![edited(0, &|_, data| data[0] ^= 1), second.clone(), end.clone()]),
        ("key", vec![first.clone(), edited(2, &|value, _| value["index"] = 1.into())]),
        ("key", vec![first.clone(), edited(1, &|_, data| data.clear())]),
        ("key", vec![first.clone(), unencrypted_end]),
        ("key", vec![first.clone(), earlier[1].clone(), end]),
        ("key", vec![first, second]),
        ("moved", (0..3).map(|index| edited(index, &|value, _| value["key"] = "moved".into())).collect()),
    ] {
        store.put(key, changed.concat().into()).await.unwrap();
        let result = read(&store, key).await;
        assert!(matches!(result, Err(RemoteError::Corrupt { .. })), "{result:?}");
    }
}

#[tokio::test]
async fn a_node_without_a_key_writes_no_backups_after_another_has_had_one() {
    let root = tempfile::tempdir().unwrap();
    let (with_key, without) = (with_keys(root.path(), OLD).unwrap(), directory(root.path(), &[]).unwrap());
    assert_eq!(without.check_backup_encryption(false).await, Ok(()));
    assert_eq!(with_key.check_backup_encryption(true).await, Ok(()));
    assert!(matches!(without.check_backup_encryption(false).await, Err(RemoteError::Encryption(_))));
    assert_eq!(without.check_backup_encryption(true).await, Ok(()));
}

async fn back_up(store: &Store, sequence: u64) {
    let chain = crate::backup::ChainId { sequence, epoch: 0, topic_id: "id".to_owned() };
    write(store, &chain.key(&log::TopicPartition::new("log", 0), None, 1, sequence as i64)).await;
}

#[tokio::test]
async fn a_new_key_is_accepted_only_together_with_the_current_one() {
    let root = tempfile::tempdir().unwrap();
    let [old, new, rotated] =
        [OLD, NEW, &format!("{NEW}\n{OLD}")].map(|text| with_keys(root.path(), text).unwrap());
    assert_eq!(old.register_backup_key().await, Ok(None));
    assert!(matches!(new.register_backup_key().await, Err(RemoteError::Encryption(_))));
    assert_eq!(rotated.register_backup_key().await, Ok(None));
    assert_eq!(new.register_backup_key().await, Ok(None));
    let new_id = new.backup_key_uses().await.unwrap()[0].id.clone();
    assert_eq!(old.register_backup_key().await, Ok(new_id), "it may go on, and is reported");
}

#[tokio::test]
async fn lost_key_records_are_written_again_in_their_order() {
    let root = tempfile::tempdir().unwrap();
    let [old, new, rotated] =
        [OLD, NEW, &format!("{NEW}\n{OLD}")].map(|text| with_keys(root.path(), text).unwrap());
    for store in [&old, &rotated, &new] {
        assert_eq!(store.register_backup_key().await, Ok(None));
    }
    let records = ["backup/keys/000000", "backup/keys/000001"].map(str::to_owned);
    let uses = rotated.backup_key_uses().await.unwrap();
    for lost in [&records[1..], &records[..1], &records[..]] {
        new.delete(lost).await.unwrap();
        assert_ne!(rotated.backup_key_uses().await.unwrap(), uses);
        for store in [&new, &old] {
            store.rewrite_lost_key_records().await.unwrap();
        }
        assert_eq!(rotated.backup_key_uses().await.unwrap(), uses);
    }
    new.delete(&records).await.unwrap();
    assert_eq!(with_keys(root.path(), NEW).unwrap().register_backup_key().await, Ok(None));
    new.rewrite_lost_key_records().await.unwrap();
    assert!(new.get(&records[1], 0..1).await.is_err(), "different records take precedence");
}

#[tokio::test]
async fn without_records_the_newest_backup_has_the_current_key_unless_it_is_declared_lost() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = [OLD, NEW].map(|text| with_keys(root.path(), text).unwrap());
    back_up(&directory(root.path(), &[]).unwrap(), 1).await;
    back_up(&old, 2).await;
    back_up(&old, 3).await;
    let error = new.register_backup_key().await.unwrap_err().to_string();
    let replaced = with_keys(root.path(), &format!("{NEW}\n{}", error.split('`').nth(1).unwrap())).unwrap();
    assert_eq!(replaced.register_backup_key().await, Ok(None));
    back_up(&replaced, 4).await;
    let uses = replaced.backup_key_uses().await.unwrap();
    let uses =
        uses.iter().map(|it| (it.id.is_some(), it.is_current, it.position_in_file, it.backups, it.newest_ms));
    assert_eq!(
        uses.collect::<Vec<_>>(),
        [
            (true, true, Some(1), 1, Some(4)),
            (false, false, None, 1, Some(1)),
            (true, false, None, 2, Some(3))
        ]
    );
}

#[test]
fn a_key_file_may_have_a_byte_order_mark() {
    let root = tempfile::tempdir().unwrap();
    assert!(with_keys(root.path(), &format!("\u{feff}{OLD}\r\n")).is_ok());
}

#[test]
fn a_key_file_has_a_size_limit_and_a_restore_does_not_recommend_a_new_key() {
    let settings = [
        ("remote.log.storage.url", "file:///nonexistent"),
        ("remote.backup.encryption.key.file", "/dev/zero"),
    ];
    let (config, _) = settings::BrokerConfig::from_file(settings).unwrap();
    let error = crate::open(&config).unwrap_err();
    assert!(
        error.contains("key.file") && error.contains("exceeds the limit") && error.contains("openssl"),
        "{error}"
    );
    let error = crate::open_for_restore(&config, std::sync::Arc::new(|_| {})).unwrap_err();
    assert!(error.contains("exceeds the limit") && !error.contains("openssl"), "{error}");
}

#[test]
fn an_unusable_key_file_is_an_error_that_does_not_show_its_content() {
    let root = tempfile::tempdir().unwrap();
    for (text, reason) in [("# none\n", "has no key"), (&*format!("{OLD}\nc2VjcmV0"), "in line 2")] {
        let error = with_keys(root.path(), text).unwrap_err();
        assert!(error.contains(reason) && !error.contains("c2VjcmV0"), "{error}");
    }
    for path in ["", "/nonexistent/key"] {
        let error = directory(root.path(), &[("remote.backup.encryption.key.file", path)]).unwrap_err();
        assert!(error.contains("cannot be read"), "{error}");
    }
}
