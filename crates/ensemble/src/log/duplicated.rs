//! Small files that hold one line twice, so that a torn write or a flipped bit is detected.
use base::Disk;
use std::path::Path;

/// The content of a file that holds `line`.
pub(super) fn encode(line: &str) -> String {
    format!("{line}\n").repeat(2)
}

/// The line of the file, if it is readable and both copies are equal.
pub(super) fn read(disk: &dyn Disk, path: &Path, bytes_max: u64) -> Option<String> {
    let content = disk.read_file(path, bytes_max).ok()?;
    let (first, second) = content.split_at(content.len() / 2);
    let text = std::str::from_utf8(first).ok().filter(|_| first == second)?;
    text.strip_suffix('\n').map(str::to_owned)
}
