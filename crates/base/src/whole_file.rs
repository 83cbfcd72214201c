//! Reads a file of the machine to its end, whatever size it reports: pipes, `/dev/stdin` and the files of `/proc` report 0.
//!
//! Invariant: a pipe is read once per process, and later reads return the same content. A second read would find it empty, or wait
//! forever for a writer, and several settings may name the same key store.
use crate::lock::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// A pipe's path, device and inode.
type PipeId = (PathBuf, u64, u64);

/// The content of each pipe that was read. The configuration names them, so there are few.
static PIPES: LazyLock<Mutex<BTreeMap<PipeId, Vec<u8>>>> = LazyLock::new(Mutex::default);

/// Reads at most `max` bytes; more is an `InvalidData` error.
pub(crate) fn read(path: &Path, max: u64) -> io::Result<Vec<u8>> {
    let found = fs::metadata(path)?;
    if found.is_file() && found.len() > max {
        return Err(too_long(path, found.len(), max));
    }
    let pipe = found.file_type().is_fifo().then(|| (path.to_owned(), found.dev(), found.ino()));
    let content = match pipe.as_ref().and_then(|pipe| PIPES.lock().get(pipe).cloned()) {
        Some(content) => content,
        None => {
            let mut content = Vec::with_capacity(found.len().min(max) as usize);
            fs::File::open(path)?.take(max.saturating_add(1)).read_to_end(&mut content)?;
            content
        }
    };
    if content.len() as u64 > max {
        return Err(too_long(path, format_args!("at least {}", content.len()), max));
    }
    if let Some(pipe) = pipe {
        PIPES.lock().entry(pipe).or_insert_with(|| content.clone());
    }
    Ok(content)
}

pub(crate) fn too_long(path: &Path, length: impl std::fmt::Display, max: u64) -> io::Error {
    let message = format!("{} has {length} bytes, which exceeds the limit of {max}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_pipe_is_read_to_its_end_and_a_second_read_returns_the_same() {
        let (reader, mut writer) = io::pipe().unwrap();
        // More than a pipe buffers, so that it arrives in several pieces.
        let content = vec![b'x'; 300_000];
        let sent = content.clone();
        let writing = std::thread::spawn(move || writer.write_all(&sent));
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        assert!(read(&path, 300_000).unwrap() == content);
        writing.join().unwrap().unwrap();
        assert!(read(&path, 300_000).unwrap() == content);
        assert_eq!(read(&path, 299_999).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn input_without_an_end_is_rejected_at_the_limit() {
        let error = read(Path::new("/dev/zero"), 1000).unwrap_err();
        assert_eq!(error.to_string(), "/dev/zero has at least 1001 bytes, which exceeds the limit of 1000");
    }
}
