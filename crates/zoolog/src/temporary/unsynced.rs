//! The process of one temporary node: an ordinary node that skips every fsync.
//!
//! The page cache outlives a killed process, so only a crash of the host can lose data, and that ends the test too.
//! Invariant: the node ends, and removes the cluster's directory, when `zoolog dev` ends without having killed it.
use crate::cli::Serve;
use crate::signals::Signals;
use base::disk::Entry;
use base::{Disk, File, OpenMode, Space, World};
use std::io::{self, IoSlice};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;

/// The start of the name of a temporary cluster's directory.
pub(super) const DIRECTORY_PREFIX: &str = "zoolog-temporary-";

/// Runs the node with this configuration file, which is in the cluster's directory.
pub(crate) async fn run(config: PathBuf, signals: &mut Signals) -> ExitCode {
    let is_temporary = |it: &&Path| {
        it.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(DIRECTORY_PREFIX.as_bytes()))
    };
    let Some(directory) = config.parent().filter(is_temporary).map(Path::to_owned) else {
        return crate::fail("only `zoolog dev --temporary` can start a temporary node");
    };
    std::thread::spawn(move || {
        let _closed = io::copy(&mut io::stdin(), &mut io::sink());
        // `exec` ends the node's threads, which would otherwise create files during the removal.
        let _no_rm = Command::new("/bin/rm").arg("-rf").arg(directory).exec();
        std::process::exit(crate::FAILED.into());
    });
    let world = crate::machine::world();
    let world = World { disk: Arc::new(Unsynced(world.disk)), ..world };
    crate::run_node(world, &Serve { files: vec![config], is_temporary: true, ..Serve::default() }, signals)
        .await
}

struct Unsynced<T: ?Sized>(Arc<T>);

/// Implements methods by calling those of the wrapped object.
macro_rules! delegate {
    ($( fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty; )+) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            self.0.$name($($argument),*)
        }
    )+};
}

impl Disk for Unsynced<dyn Disk> {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Unsynced(self.0.open(path, mode)?)))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    delegate! {
        fn create_dir_all(path: &Path) -> io::Result<()>;
        fn read_dir(path: &Path) -> io::Result<Vec<Entry>>;
        fn rename(from: &Path, to: &Path) -> io::Result<()>;
        fn remove_file(path: &Path) -> io::Result<()>;
        fn remove_dir_all(path: &Path) -> io::Result<()>;
        fn exists(path: &Path) -> bool;
        fn modified_ms(path: &Path) -> io::Result<i64>;
        fn file_id(path: &Path) -> Option<String>;
        fn lock(path: &Path) -> io::Result<Box<dyn Send + Sync>>;
        fn space(path: &Path) -> io::Result<Space>;
    }
}

impl File for Unsynced<dyn File> {
    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    delegate! {
        fn read_at(buffer: &mut [u8], offset: u64) -> io::Result<usize>;
        fn append_to(buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize>;
        fn write_all_at(buffer: &[u8], offset: u64) -> io::Result<()>;
        fn write_all_vectored_at(slices: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
        fn set_len(length: u64) -> io::Result<()>;
        fn allocate(length: u64) -> io::Result<()>;
        fn length() -> io::Result<u64>;
        fn system_file() -> Option<Arc<std::fs::File>>;
    }
}
