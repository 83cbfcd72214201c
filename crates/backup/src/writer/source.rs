//! A log that this broker backs up: the tree while it is the controller, or a partition while it is the leader.
use super::secrets::is_secret;
use base::{Mutex, Workers};
use broker::{Cursor, Partition, RequiredRole, Tiering, leader_fence};
use bytes::Bytes;
use controller::tiering::TieringError;
use ensemble::{Chroot, Ensemble, TreeStream, ZNODES_TOPIC};
use log::TopicPartition;
use log::id::format_id;
use remote::{CHUNK_BYTES, RemoteError};
use std::sync::Arc;
use uuid::Uuid;

pub(super) struct Source {
    pub(super) name: TopicPartition,
    pub(super) topic_id: String,
    /// The epoch since which this broker has had the role.
    pub(super) epoch: i32,
    /// How often the log was truncated. The leader of a cluster link's copy can do that within its epoch.
    pub(super) truncations: u64,
    /// Whether reading fails at the first secret.
    pub(super) rejects_secrets: bool,
    log: SourceLog,
}

enum SourceLog {
    Tree(Ensemble),
    Partition(Arc<Partition>),
}

/// The committed batches that one object is to contain.
pub(super) enum Batches<'a> {
    /// With the chroot of Kafka's metadata if secrets are rejected.
    Tree(Arc<Mutex<TreeStream>>, Option<Chroot>),
    Partition(Cursor<'a>),
}

impl Source {
    pub(super) fn tree(ensemble: &Ensemble, epoch: i32, rejects_secrets: bool) -> Source {
        let (name, topic_id) = (TopicPartition::new(ZNODES_TOPIC, 0), format_id(Uuid::nil()));
        Source {
            name,
            topic_id,
            epoch,
            truncations: 0,
            rejects_secrets,
            log: SourceLog::Tree(ensemble.clone()),
        }
    }

    pub(super) fn partition(partition: Arc<Partition>) -> Source {
        let (name, topic_id) = (partition.log().partition().clone(), format_id(partition.topic_id()));
        Source {
            name,
            topic_id,
            epoch: partition.leading_since(),
            truncations: partition.truncation_count(),
            rejects_secrets: false,
            log: SourceLog::Partition(partition),
        }
    }

    /// Confirms with the quorum that this broker has the role, and that it can read all that its predecessors could.
    pub(super) async fn confirm(&self, tiering: &Tiering) -> Result<(), TieringError> {
        match &self.log {
            SourceLog::Tree(_) => tiering.controller().confirm_controller(self.epoch).await,
            SourceLog::Partition(partition) => {
                partition.check_caught_up().map_err(|_| TieringError::Outdated)?;
                tiering.controller().confirm_leader(leader_fence(partition)?).await
            }
        }
    }

    /// Whether an increment can follow a backup that ended at `offset`, `age_ms` ago.
    pub(super) fn continues(&self, offset: i64, age_ms: u64) -> bool {
        let SourceLog::Partition(partition) = &self.log else { return true };
        // Later, compaction may remove tombstones and transaction markers that the backup lacks.
        let limit_ms = partition.log().config().delete_retention_ms.unsigned_abs() / 2;
        let end = partition.high_watermark();
        offset == end || ((partition.log().log_start_offset()..end).contains(&offset) && age_ms < limit_ms)
    }

    /// The batches from an offset, or all, and their end offset.
    pub(super) fn batches(&self, from: Option<i64>, workers: Workers) -> (Batches<'_>, i64) {
        match &self.log {
            SourceLog::Tree(ensemble) => {
                let stream = TreeStream::new(ensemble, from);
                let end = stream.end_offset();
                let chroot = || ensemble.read(|view| takeover::recorded_kafka_chroot(view.tree()));
                let chroot = self.rejects_secrets.then(|| chroot().ok().flatten().unwrap_or_default());
                (Batches::Tree(Arc::new(Mutex::new(stream)), chroot), end)
            }
            SourceLog::Partition(partition) => {
                let (start, end) =
                    (from.unwrap_or(partition.log().log_start_offset()), partition.high_watermark());
                (
                    Batches::Partition(Cursor::new(
                        partition,
                        start..end,
                        RequiredRole::LeaderSince(self.epoch),
                        workers,
                    )),
                    end,
                )
            }
        }
    }
}

impl Batches<'_> {
    /// The next verified batches; none at the end.
    pub(super) async fn read(&mut self, tiering: &Tiering) -> Result<Option<Bytes>, TieringError> {
        match self {
            Batches::Tree(stream, chroot) => {
                let (stream, chroot) = (stream.clone(), chroot.clone());
                tiering
                    .world()
                    .workers
                    .blocking(move || read_tree(&mut stream.lock(), chroot.as_ref()))
                    .await?
            }
            Batches::Partition(cursor) => Ok(cursor.read(CHUNK_BYTES).await?.map(|read| read.bytes)),
        }
    }
}

fn read_tree(stream: &mut TreeStream, chroot: Option<&Chroot>) -> Result<Option<Bytes>, TieringError> {
    let batches = stream.read(CHUNK_BYTES)?;
    if let (Some(batches), Some(chroot)) = (&batches, chroot)
        && let Some(path) =
            stream.find_znode(batches, |path, data, acl| is_secret(chroot, path, data, acl))?
    {
        // The message is shown to clients that may not read the znode, so only the log gets its path.
        tracing::debug!(path, "the backup would contain this znode in clear text");
        let message = "the znodes include credentials or restricted ACLs, and would be uploaded in clear text; set \
                       remote.backup.encryption.key.file on all brokers, or remote.backup.unencrypted.allow=true";
        return Err(RemoteError::Encryption(message.to_owned()).into());
    }
    Ok(batches)
}
