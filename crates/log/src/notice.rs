//! Notices: losses that an operator must acknowledge.
//!
//! A notice is a text file in a partition directory, with one line for each event. Invariant: the node reports a problem
//! for as long as the file exists, also after a restart. The operator acknowledges the loss with `zoolog loss acknowledge` or by
//! deleting the file. Tested in `crates/log/tests/suite/histories.rs`.
use base::{OpenMode, World};
use std::io;
use std::path::{Path, PathBuf};

/// A file of this size is replaced instead of extended.
const BYTES_MAX: u64 = 64 << 10;

/// The kind of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Acknowledged or diverging records were removed from the log and kept in `.set-aside` files.
    RecordsSetAside,
    /// The log continues without acknowledged records that it once had.
    RecordsLost,
    /// The znodes went back to a state without this replica, so its directory is not served.
    RecordsStray,
}

impl Notice {
    /// All kinds.
    pub const ALL: [Notice; 3] = [Notice::RecordsSetAside, Notice::RecordsLost, Notice::RecordsStray];

    /// The kind of the problem.
    pub fn kind(self) -> &'static str {
        match self {
            Notice::RecordsSetAside => "records_set_aside",
            Notice::RecordsLost => "records_lost",
            Notice::RecordsStray => "records_stray",
        }
    }

    /// The notice's file in a partition directory.
    pub fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{}.txt", self.kind()))
    }

    /// Adds a line to the notice in `dir`, durably, and raises the problem. `text` names the partition and the offsets.
    /// The caller logs the event and counts it.
    pub fn report(self, world: &World, dir: &Path, text: &str) {
        self.record(world, dir, text);
        self.raise(world, dir, text);
    }

    /// As [`Notice::report`], without raising the problem. It suits a directory that is about to be renamed.
    pub fn record(self, world: &World, dir: &Path, text: &str) {
        if let Err(error) = self.append(world, dir, text) {
            tracing::error!(file = %self.path(dir).display(), %error, "cannot record a loss for `zoolog status`");
        }
    }

    /// The lines of the notice in `dir`, if it exists.
    pub fn events(self, world: &World, dir: &Path) -> Option<Vec<String>> {
        world.disk.exists(&self.path(dir)).then(|| self.read(world, dir).lines().map(str::to_owned).collect())
    }

    /// Deletes the notice in `dir`, if it exists, and clears its problem.
    pub fn acknowledge(self, world: &World, dir: &Path) -> io::Result<()> {
        match world.disk.remove_file(&self.path(dir)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => world.problems.clear(self.kind(), &dir.to_string_lossy()),
        };
        Ok(())
    }

    /// Raises the problems of the notices in a directory whose log is not opened.
    pub fn restore_all(world: &World, dir: &Path) {
        for notice in Notice::ALL.into_iter().filter(|notice| world.disk.exists(&notice.path(dir))) {
            notice.raise_recorded(world, dir);
        }
    }

    /// Raises the problem of a notice that an earlier process wrote, if `file_name` is one.
    pub(crate) fn restore(world: &World, dir: &Path, file_name: &str) {
        let kind = file_name.strip_suffix(".txt");
        let Some(notice) = Notice::ALL.into_iter().find(|notice| kind == Some(notice.kind())) else { return };
        notice.raise_recorded(world, dir);
    }

    fn raise_recorded(self, world: &World, dir: &Path) {
        let content = self.read(world, dir);
        self.raise(world, dir, content.lines().last().unwrap_or("a log lacks acknowledged records"));
    }

    /// Clears the problems whose files have been deleted. It blocks on the disk if there are such problems.
    pub fn clear_acknowledged(world: &World) {
        for problem in world.problems.list() {
            let notice = Notice::ALL.into_iter().find(|notice| notice.kind() == problem.kind);
            if notice.is_some_and(|notice| !world.disk.exists(&notice.path(Path::new(&problem.subject)))) {
                tracing::info!(kind = problem.kind, directory = problem.subject, "a loss was acknowledged");
                world.problems.clear(problem.kind, &problem.subject);
            }
        }
    }

    fn read(self, world: &World, dir: &Path) -> String {
        let content = world.disk.read_file(&self.path(dir), BYTES_MAX).unwrap_or_default();
        String::from_utf8_lossy(&content).into_owned()
    }

    fn append(self, world: &World, dir: &Path, text: &str) -> io::Result<()> {
        let (earlier, line) = (self.read(world, dir), format!("{text}\n"));
        if earlier.ends_with(&line) {
            return Ok(());
        }
        // The name is made durable first: an empty file still raises the problem if the disk has no space for the text.
        let mode = if earlier.is_empty() { OpenMode::Truncate } else { OpenMode::ReadWrite };
        let file = world.disk.open(&self.path(dir), mode)?;
        world.disk.sync_dir(dir)?;
        file.write_all_at(line.as_bytes(), file.length()?)?;
        file.sync_data()
    }

    fn raise(self, world: &World, dir: &Path, text: &str) {
        let path = self.path(dir);
        let path = std::path::absolute(&path).unwrap_or(path);
        let message =
            format!("{text}; see `zoolog loss list`; to acknowledge this, delete {}", path.display());
        world.problems.raise(self.kind(), &dir.to_string_lossy(), message);
    }
}
