//! Helpers for a [`Disk`]: files as streams, and directory listings.
use crate::error::{Result, TakeoverError, failed, refused};
use base::{Disk, File, OpenMode};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How much is read or written at once.
const BUFFER_BYTES: usize = 256 << 10;

/// A file with a position.
pub struct FileStream {
    file: Arc<dyn File>,
    position: u64,
}

impl Read for FileStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Write for FileStream {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(buffer, self.position)?;
        self.position += buffer.len() as u64;
        Ok(buffer.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens a file to read it from its beginning.
pub fn reader(disk: &dyn Disk, path: &Path) -> io::Result<BufReader<FileStream>> {
    reader_at(disk, path, 0)
}

/// Opens a file to read it from a byte position.
pub(crate) fn reader_at(disk: &dyn Disk, path: &Path, position: u64) -> io::Result<BufReader<FileStream>> {
    let file = disk.open(path, OpenMode::Read)?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, FileStream { file, position }))
}

/// Creates a file with what `fill` writes, and flushes it. Its name is durable once its directory is flushed.
pub fn write(
    disk: &dyn Disk,
    path: &Path,
    fill: impl FnOnce(&mut BufWriter<FileStream>) -> io::Result<()>,
) -> Result<()> {
    let write = || {
        let file = disk.open(path, OpenMode::Truncate)?;
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, FileStream { file: file.clone(), position: 0 });
        fill(&mut out)?;
        out.flush()?;
        file.sync_data()
    };
    write().map_err(failed("writing", path))
}

/// The files of a directory with their names, sorted; empty if the directory does not exist.
pub(crate) fn named(disk: &dyn Disk, dir: &Path) -> Result<Vec<(String, PathBuf)>> {
    if !disk.exists(dir) {
        return Ok(Vec::new());
    }
    let entries = disk.read_dir(dir).map_err(failed("listing", dir))?;
    let files = entries.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.map(|entry| (name_of(&entry.path), entry.path)).collect())
}

/// When the newest of these files was changed.
pub(crate) fn newest_change_ms<'a>(
    disk: &dyn Disk,
    mut files: impl Iterator<Item = &'a Path>,
) -> Result<i64> {
    files.try_fold(0, |newest, file| {
        Ok(disk.modified_ms(file).map_err(failed("inspecting", file))?.max(newest))
    })
}

/// The last part of a path.
pub(crate) fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Creates a directory atomically: `fill` writes into a temporary sibling, which is then renamed. Leftovers of an earlier attempt
/// are removed.
pub fn create_directory<E: From<TakeoverError>>(
    disk: &dyn Disk,
    dir: &Path,
    fill: impl FnOnce(&Path) -> std::result::Result<(), E>,
) -> std::result::Result<(), E> {
    let part = dir.with_file_name(format!("{}.part", name_of(dir)));
    if disk.exists(&part) {
        disk.remove_dir_all(&part).map_err(failed("removing", &part))?;
    }
    disk.create_dir_all(&part).map_err(failed("creating", &part))?;
    fill(&part)?;
    disk.sync_dir(&part).map_err(failed("flushing", &part))?;
    disk.rename(&part, dir).map_err(failed("renaming", &part))?;
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Ok(disk.sync_dir(parent).map_err(failed("flushing", parent))?)
}

/// Rejects an export directory that contains anything other than `lost+found` or the leftovers of an interrupted export.
pub(crate) fn require_empty(disk: &dyn Disk, dir: &Path) -> Result<()> {
    if !disk.exists(dir) {
        return Ok(());
    }
    let entries = disk.read_dir(dir).map_err(failed("listing", dir))?;
    let mut names = entries.iter().map(|entry| name_of(&entry.path));
    match names.find(|name| name != "lost+found" && !name.ends_with(".part")) {
        Some(name) => Err(refused(dir, format!("it contains {name}"), "Specify a new or empty directory.")),
        None => Ok(()),
    }
}
