//! Opens partition logs while an import or a restore fills the directories of a new node.
use crate::error::Result;
use base::World;
use log::checkpoint::Offsets;
use log::{Log, LogConfig, LogDir, LogOptions, TailBudget, TopicPartition};
use uuid::Uuid;

/// Opens a log in a directory that no node uses. `known` are the recovery point and log start offset checkpoints.
pub fn open_log(
    world: &World,
    dir: &LogDir,
    partition: &TopicPartition,
    id: Uuid,
    known: &(Offsets, Offsets),
) -> Result<Log> {
    let log = Log::open(LogOptions {
        world: world.clone(),
        dir: dir.partition_dir(partition),
        partition: partition.clone(),
        config: LogConfig::default(),
        clean_shutdown: false,
        recovery_point: known.0.get(partition).copied().unwrap_or(0),
        log_start_offset: known.1.get(partition).copied().unwrap_or(0),
        high_watermark: 0,
        tail: TailBudget::new(0, 0),
    })?;
    log.belongs_to(id);
    log.write_partition_metadata()?;
    Ok(log)
}
