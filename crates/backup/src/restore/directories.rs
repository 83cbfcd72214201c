//! Writes a plan into the directories of a node that has never run.
//!
//! Invariants: `__znodes-0` appears last, by a rename, and no node starts on partitions without it. Partitions are removed
//! only if the report in its unfinished directory shows that an interrupted restore wrote them. Tested in `compat/tiered`.
use super::plan::{Plan, PlannedLog};
use crate::error::{RestoreError, Result};
use base::World;
use log::checkpoint::Offsets;
use log::id::random_id;
use log::{BatchBuilder, Checkpoint, LogDir, MetaProperties};
use std::path::PathBuf;
use takeover::kafka::{Partitions, open_log};
use takeover::{Directories, ZNODES_DIR, failed, files, refused};

/// The copy of the report in `__znodes-0`.
const REPORT: &str = ".zoolog_restore";
const BATCH_BYTES: usize = 64 << 10;
const ADVICE: &str = "A restore requires the empty directories of a broker that has never run.";

/// The locked directories.
pub(super) struct Target<'a> {
    world: &'a World,
    logs: LogDir,
    znodes: PathBuf,
}

impl<'a> Target<'a> {
    pub(super) fn open(world: &'a World, directories: &Directories) -> Result<Target<'a>> {
        let (disk, znodes) = (&*world.disk, directories.znodes.join(ZNODES_DIR));
        let Some((first, others)) = directories.log_dirs.split_first() else {
            return Err(refused(&directories.znodes, "this node is not a broker", ADVICE).into());
        };
        directories.require_new(disk, ADVICE)?;
        let logs = LogDir::open(world.clone(), first)?;
        let is_repeated = disk.exists(&znodes.with_extension("part").join(REPORT));
        if !Partitions::read(disk, if is_repeated { others } else { &directories.log_dirs })?.is_empty() {
            return Err(refused(first, "log.dirs contains partitions", ADVICE).into());
        }
        Ok(Target { world, logs, znodes })
    }

    pub(super) fn write(&self, plan: &Plan, node_id: i32) -> Result<()> {
        let (disk, epoch) = (&*self.world.disk, plan.owner.restore.epoch);
        let sync = |path| disk.sync_dir(path).map_err(failed("flushing", path));
        for interrupted in self.logs.logs()? {
            self.logs.remove_partition_dir(&interrupted.dir)?;
        }
        sync(self.logs.path())?;
        files::create_directory(disk, &self.znodes, |part| {
            let report = part.join(REPORT);
            disk.write_file_atomic(&report, plan.report.to_string().as_bytes())
                .map_err(failed("writing", &report))?;
            self.znodes.parent().map_or(Ok(()), sync)?;
            let mut ends = Offsets::new();
            for log in &plan.logs {
                ends.insert(log.stored.name.clone(), self.write_log(log, epoch)?);
            }
            sync(self.logs.path())?;
            self.logs.write_checkpoint(Checkpoint::RecoveryPoint, &ends)?;
            self.logs.write_checkpoint(Checkpoint::HighWatermark, &ends)?;
            self.logs.write_meta(&MetaProperties {
                cluster_id: Some(plan.owner.cluster_id.clone()),
                node_id: Some(node_id),
                directory_id: Some(random_id(&*self.world.random)),
                ..MetaProperties::default()
            })?;
            let end = plan.tree.last.0 + 1;
            Ok(takeover::write_log(&plan.tree.znodes, disk, part, end, epoch)
                .map_err(failed("writing", part))?)
        })
    }

    /// Returns the log end offset.
    fn write_log(&self, PlannedLog { stored, uploaded, records }: &PlannedLog, epoch: i32) -> Result<i64> {
        let log = open_log(self.world, &self.logs, &stored.name, stored.id.topic_id, &Default::default())?;
        if uploaded.offsets.end > 0 {
            log.restart_at(uploaded.offsets.end, &uploaded.producers, false)?;
        }
        for marker in &uploaded.markers {
            log.append_marker(*marker, epoch)?;
        }
        let invalid =
            |error| RestoreError::Backup(format!("a record of {} is invalid: {error}", stored.name));
        let mut records = records.iter();
        while records.len() > 0 {
            let mut batch = BatchBuilder::new(log.log_end_offset()).leader_epoch(epoch);
            while batch.size() < BATCH_BYTES
                && let Some(record) = records.next()
            {
                batch
                    .append(record.timestamp, Some(&record.key), record.value.as_deref(), &record.headers())
                    .map_err(invalid)?;
            }
            log.append_with_offsets(&[batch.build().map_err(invalid)?])?;
        }
        let end = log.flush()?;
        log.close()?;
        Ok(end)
    }
}
