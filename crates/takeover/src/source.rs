//! Detects and migrates the data of Apache's servers in a node's directories.
//!
//! Invariants: everything is read and validated before anything is written. The directory `__znodes-0` is created last, by one
//! rename, and nothing is migrated once it exists. After a crash at any point, the migration therefore starts over.
//! Tested in `crates/takeover/tests/suite/crashes.rs`.
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::kafka::metadata_log::{self, MetadataLog};
use crate::kafka::partitions::Partitions;
use crate::marker_file::MigrationMarker;
use crate::report::{DryRun, Report};
use crate::timeline;
use crate::zookeeper::RequiredSettings;
use crate::zookeeper::data_dir::prepared::Prepared;
use crate::zookeeper::data_dir::{self as zookeeper, Directory};
use crate::zookeeper::fence::FENCE;
use base::{Disk, World};
use ensemble::{Chroot, Preloaded};
use history::znodes::Znodes;
use log::LogDir;
use std::path::{Path, PathBuf};

/// The directory of a node's own znode log.
pub const ZNODES_DIR: &str = "__znodes-0";

/// Where a history ends, in our terms and in Apache's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The first offset of our log. It is the same for the same history, and higher for one that Apache's servers would elect.
    pub(crate) end: i64,
    /// The epoch before it; it never falls where `end` rises.
    pub(crate) epoch: i32,
    /// The last zxid, or the end of KRaft's log.
    pub(crate) last: i64,
}

/// Apache's data as a tree.
pub(crate) struct Converted {
    pub(crate) znodes: Znodes,
    pub(crate) position: Position,
    pub(crate) report: Report,
    /// The data of `/zookeeper/config`, which the conversion empties.
    pub(crate) ensemble_config: Box<[u8]>,
}

/// The files that a tree can be made of.
enum Source {
    ZooKeeper(Directory),
    KRaft(MetadataLog),
}

impl Source {
    fn find(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<Source>> {
        match (Directory::find(disk, dirs)?, MetadataLog::find(disk, dirs)?) {
            (Some(zookeeper), Some(kraft)) => Err(refused(
                &kraft.path,
                format!(
                    "this Kafka cluster uses KRaft, but {} contains ZooKeeper data",
                    zookeeper.path.display()
                ),
                "Only one of the two can be migrated into a cluster. Remove dataDir, or migrate ZooKeeper to separate nodes.",
            )),
            (zookeeper, kraft) => Ok(zookeeper.map(Source::ZooKeeper).or(kraft.map(Source::KRaft))),
        }
    }

    fn path(&self) -> &Path {
        match self {
            Source::ZooKeeper(dir) => &dir.path,
            Source::KRaft(log) => &log.path,
        }
    }

    /// When the newest file was changed.
    fn changed_ms(&self, disk: &dyn Disk) -> Result<i64> {
        match self {
            Source::ZooKeeper(directory) => directory.changed_ms(disk),
            Source::KRaft(log) => files::newest_change_ms(disk, log.files()),
        }
    }

    fn convert(&self, disk: &dyn Disk) -> Result<Converted> {
        match self {
            Source::ZooKeeper(dir) => dir.convert(disk),
            Source::KRaft(log) => log.convert(disk),
        }
    }

    /// Converts the data and validates the partitions against the result. `configured_chroot` is the node's chroot for Kafka's
    /// metadata, if there is a node.
    fn survey(
        &self,
        disk: &dyn Disk,
        partitions: &Partitions,
        configured_chroot: Option<&Chroot>,
    ) -> Result<Converted> {
        let mut converted = self.convert(disk)?;
        partitions.validate(&converted.znodes, configured_chroot, &mut converted.report)?;
        Ok(converted)
    }
}

/// The directories of a node that are relevant to migration.
#[derive(Clone, Debug)]
pub struct Directories {
    /// The one that holds `__znodes-0`.
    pub znodes: PathBuf,
    /// `dataDir`, where ZooKeeper has its snapshots.
    pub data_dir: Option<PathBuf>,
    /// `log.dirs`; none on a node without a broker.
    pub log_dirs: Vec<PathBuf>,
    /// The path that `zookeeper.connect` ends with.
    pub chroot: Chroot,
    /// Whether the node is standalone, so that it cannot get a tree from other nodes.
    pub is_standalone: bool,
}

impl Directories {
    /// Whether there is data to migrate.
    pub fn is_takeover_due(&self, disk: &dyn Disk) -> Result<bool> {
        if disk.exists(&self.znodes.join(ZNODES_DIR)) {
            return Ok(false);
        }
        Ok(self.convertible_source(disk)?.is_some()
            || (!self.is_standalone && Partitions::are_of_zookeeper_mode(disk, &self.log_dirs)))
    }

    /// Creates the node's znode log from the data of Apache's server. Call it only if that [is
    /// due](Directories::is_takeover_due).
    ///
    /// # Errors
    /// The data is in use, corrupt or incomplete, or the disk fails. No log is created then.
    pub fn take_over(&self, world: &World) -> Result<Report> {
        self.take_over_prepared(world, None).map(|(report, _)| report)
    }

    /// Like [`Directories::take_over`], but completes a conversion that began while the server was running. Returns its snapshot
    /// if it was still current.
    pub fn take_over_prepared(
        &self,
        world: &World,
        prepared: Option<Prepared>,
    ) -> Result<(Report, Option<Preloaded>)> {
        let disk = &*world.disk;
        let lock = |dir: &PathBuf| LogDir::open(world.clone(), dir);
        let locked = distinct([&self.znodes].into_iter().chain(&self.log_dirs));
        let _locks = locked.iter().map(lock).collect::<std::result::Result<Vec<_>, _>>()?;
        let own = self.znodes.join(ZNODES_DIR);
        let partitions = Partitions::read(disk, &self.log_dirs)?;
        let Some(source) = self.convertible_source(disk)? else {
            // The tree comes from the other nodes, and the broker starts only if it matches these partitions.
            files::create_directory(disk, &own, |_| Result::Ok(()))?;
            return Ok((Report { taken: vec![partitions.to_string()], left: Vec::new() }, None));
        };
        if let Source::ZooKeeper(directory) = &source {
            directory.require_stopped(disk)?;
            self.require_no_unused_export(disk)?;
            self.require_log_directory(disk, directory)?;
        }
        let changed_ms = source.changed_ms(disk)?;
        let require_unchanged = || match source.changed_ms(disk)? == changed_ms {
            true => Ok(()),
            false => Err(refused(
                source.path(),
                "its files changed while they were read",
                "Stop Apache's server first.",
            )),
        };
        let location = format!(
            "{} is unchanged; znodes are now stored in {}",
            source.path().display(),
            absolute(&own).display()
        );
        if let (Source::ZooKeeper(directory), Some(prepared)) = (&source, prepared) {
            match prepared.complete(disk, directory) {
                Ok(prepared) => {
                    require_unchanged()?;
                    let (mut report, snapshot) = prepared.install(world, self, &partitions, changed_ms)?;
                    report.taken.push(location);
                    return Ok((report, Some(snapshot)));
                }
                Err(error) => {
                    tracing::warn!(%error, "the prepared copy is outdated; reading the data directory again")
                }
            }
        }
        Prepared::delete_files(disk, self)?;
        let surveyed = source.survey(disk, &partitions, Some(&self.chroot));
        require_unchanged()?;
        let mut converted = surveyed?;
        if matches!(&source, Source::ZooKeeper(directory) if directory.has_only_snapshots()) {
            converted = timeline::continue_own_snapshot(world, converted)
                .map_err(|reason| refused(source.path(), reason, "Restore another snapshot."))?;
        }
        let Converted { znodes, position: Position { end, epoch, last }, mut report, .. } = converted;
        files::create_directory(disk, &own, |part| {
            crate::znodes::write_log(&znodes, disk, part, end, epoch).map_err(failed("writing", part))?;
            MigrationMarker { last, changed_ms }.write(disk, part)
        })?;
        report.taken.push(location);
        Ok((report, None))
    }

    /// Like [`check_import`], for a node's own directories and chroot. `more` can add the ZooKeeper data that a broker depends
    /// on.
    pub fn dry_run(&self, disk: &dyn Disk, more: &[PathBuf]) -> Result<DryRun> {
        // A start creates missing directories.
        let mut dirs: Vec<PathBuf> = self.all().into_iter().filter(|dir| disk.exists(dir)).collect();
        dirs.extend_from_slice(more);
        if dirs.is_empty() {
            dirs = self.all();
        }
        if let Some(directory) = Directory::find(disk, &dirs)? {
            self.require_log_directory(disk, &directory)?;
        }
        let mut dry_run = dry_run(disk, &dirs, Some(&self.chroot))?;
        if self.resumes_saved_log(disk)? {
            let reason = "Apache ZooKeeper has not used the reverted data, so the node resumes its own log";
            dry_run.report.left.push(format!("any znodes: {reason}"));
        }
        Ok(dry_run)
    }

    /// Verifies that Apache's server has not written to its files since the migration.
    ///
    /// # Errors
    /// It has, so the histories have diverged; or the disk fails.
    pub fn require_one_history(&self, disk: &dyn Disk) -> Result<()> {
        if self.is_fenced(disk) {
            return Ok(());
        }
        let own = self.znodes.join(ZNODES_DIR);
        let Some(source) = Source::find(disk, &self.all()).ok().flatten() else { return Ok(()) };
        // Kafka's controller appends to its log before the broker finds the fence and ends the process.
        if matches!(source, Source::KRaft(_)) && self.is_kafka_fenced(disk) {
            return Ok(());
        }
        let (old, new) = (source.path().display(), absolute(&own));
        let Some(note) = MigrationMarker::read(disk, &own) else {
            tracing::warn!(
                "ignoring the Apache server's data in {old}: this node has its own in {}",
                new.display()
            );
            return Ok(());
        };
        let changed_ms = source.changed_ms(disk)?;
        if changed_ms == note.changed_ms {
            return Ok(());
        }
        match source.convert(disk) {
            Ok(converted) if converted.position.last > note.last => {
                let advice = format!(
                    "To use the Apache server's data, move {} elsewhere on every node. To use Zoolog's data, move {old} elsewhere.",
                    new.display()
                );
                return Err(refused(
                    source.path(),
                    "the Apache server has written to this directory since the migration",
                    &advice,
                ));
            }
            // They were copied or touched.
            Ok(_) => MigrationMarker { changed_ms, ..note }.write(disk, &own)?,
            Err(error) => {
                tracing::warn!(%error, "{old} has changed since the migration; delete it if it is no longer needed")
            }
        }
        Ok(())
    }

    /// Rejects directories that already hold a tree, ours or Apache's.
    pub fn require_new(&self, disk: &dyn Disk, advice: &str) -> Result<()> {
        let own = Some(self.znodes.join(ZNODES_DIR)).filter(|own| disk.exists(own));
        match own.or(Source::find(disk, &self.all())?.map(|source| source.path().to_owned())) {
            Some(used) => Err(refused(&used, "it contains data", advice)),
            None => Ok(()),
        }
    }

    /// Apache's files, unless they are behind the fence. Those are outdated, but their conversion could outrank the running nodes.
    fn convertible_source(&self, disk: &dyn Disk) -> Result<Option<Source>> {
        let source = Source::find(disk, &self.all())?;
        Ok(source.filter(|source| !matches!(source, Source::ZooKeeper(_)) || !self.is_fenced(disk)))
    }

    pub(crate) fn all(&self) -> Vec<PathBuf> {
        distinct(self.data_dir.iter().chain([&self.znodes]).chain(&self.log_dirs))
    }
}

/// Reports what a migration of one server's directories would and would not include. Nothing is written or locked, so the server
/// may be running.
pub fn check_import(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<DryRun> {
    dry_run(disk, dirs, None)
}

fn dry_run(disk: &dyn Disk, dirs: &[PathBuf], chroot: Option<&Chroot>) -> Result<DryRun> {
    let above = |dir: &PathBuf| match absolute(dir) {
        inner if inner.ends_with(zookeeper::DIR) => inner.with_file_name(""),
        dir => dir,
    };
    let dirs = distinct(&dirs.iter().map(above).collect::<Vec<_>>());
    if let Some(missing) = dirs.iter().find(|dir| !disk.exists(dir)) {
        return Err(refused(
            missing,
            "no such directory",
            "Specify dataDir, dataLogDir or the directories in log.dirs.",
        ));
    }
    let partitions = Partitions::read(disk, &dirs)?;
    let (mut is_zookeeper, mut shortest_session_ms) = (false, None);
    let (mut end, mut required_settings) = (0, RequiredSettings::default());
    let mut ensemble_config = Box::default();
    let mut report = match Source::find(disk, &dirs)? {
        Some(source) => {
            let converted = source.survey(disk, &partitions, chroot)?;
            is_zookeeper = matches!(source, Source::ZooKeeper(_));
            shortest_session_ms = converted.znodes.sessions.values().min().map(|ms| ms.unsigned_abs());
            (end, required_settings) = (converted.position.end, RequiredSettings::of(&converted.znodes));
            ensemble_config = converted.ensemble_config;
            converted.report
        }
        None if partitions.is_empty() => {
            let first = dirs.first().map_or(Path::new("."), PathBuf::as_path);
            let what = "it contains no Apache ZooKeeper or Apache Kafka data";
            return Err(refused(first, what, "Specify dataDir, dataLogDir or the directories in log.dirs."));
        }
        None => Report {
            taken: vec![partitions.to_string()],
            left: vec!["topics and settings: they are stored in this Kafka cluster's ZooKeeper; add its dataDir to check them".to_owned()],
        },
    };
    if let Some(own) = dirs.iter().map(|dir| dir.join(ZNODES_DIR)).find(|own| disk.exists(own)) {
        report.left.push(format!("anything while {} exists: the node uses that data instead", own.display()));
    } else if let Some(fence) =
        dirs.iter().map(|dir| dir.join(zookeeper::DIR).join(FENCE)).find(|fence| disk.exists(fence))
    {
        report.left.push(format!(
            "any znodes, because {} marks them as outdated: the node fetches the tree from its leader",
            fence.display()
        ));
    }
    Ok(DryRun { report, is_zookeeper, shortest_session_ms, end, required_settings, ensemble_config })
}

/// The subdirectories of a data directory that belong to Apache's servers and are not partitions, despite their names.
pub fn foreign_dirs(disk: &dyn Disk, dir: &Path) -> Vec<PathBuf> {
    let zookeeper = Some(dir.join(zookeeper::DIR)).filter(|directory| zookeeper::is_used(disk, directory));
    let kraft = Some(dir.join(metadata_log::DIR)).filter(|directory| disk.exists(directory));
    zookeeper.into_iter().chain(kraft).collect()
}

/// Deduplicates directories, keeping their order.
fn distinct<'a>(dirs: impl IntoIterator<Item = &'a PathBuf>) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for dir in dirs.into_iter().map(|dir| absolute(dir)) {
        if !all.contains(&dir) {
            all.push(dir);
        }
    }
    all
}
