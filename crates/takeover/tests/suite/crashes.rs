//! Tests that a crash at any step of a migration leaves nothing that a later start could misinterpret.
use crate::apache::Server;
use crate::home::{Home, state_of};
use base::disk::Entry;
use base::{Disk, File, Mutex, OpenMode, SystemDisk, World};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

/// The disk changes so far, and how many more succeed before the crash.
#[derive(Clone)]
struct Life(Arc<Mutex<(Vec<&'static str>, usize)>>);

impl Life {
    fn step(&self, name: &'static str) -> io::Result<()> {
        let mut life = self.0.lock();
        life.1 = life.1.checked_sub(1).ok_or_else(|| io::Error::other("the process is dead"))?;
        life.0.push(name);
        Ok(())
    }
}

struct MortalFile(Arc<dyn File>, Life);

impl File for MortalFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }
    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.1.step("write").and_then(|()| self.0.write_all_at(buffer, offset))
    }
    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.1.step("write").and_then(|()| self.0.write_all_vectored_at(slices, offset))
    }
    fn sync_data(&self) -> io::Result<()> {
        self.1.step("flush")
    }
    fn set_len(&self, length: u64) -> io::Result<()> {
        self.1.step("write").and_then(|()| self.0.set_len(length))
    }
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

impl Disk for Life {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            self.step("create")?;
        }
        Ok(Arc::new(MortalFile(SystemDisk.open(path, mode)?, self.clone())))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.step("create").and_then(|()| SystemDisk.create_dir_all(path))
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        SystemDisk.read_dir(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.step("rename").and_then(|()| SystemDisk.rename(from, to))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.step("remove").and_then(|()| SystemDisk.remove_file(path))
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.step("remove").and_then(|()| SystemDisk.remove_dir_all(path))
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.step("flush")
    }
    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }
    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        SystemDisk.modified_ms(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        SystemDisk.lock(path)
    }
}

#[test]
fn a_crash_at_any_step_restarts_with_apaches_current_data() {
    for steps in 0.. {
        let mut server = Server::used();
        let home = Home::with(&server.files());
        let life = Life(Arc::new(Mutex::new((Vec::new(), steps))));
        let is_done =
            home.folders().take_over(&World { disk: Arc::new(life.clone()), ..World::system() }).is_ok();
        if home.folders().is_takeover_due(&SystemDisk).expect("it can be read") {
            server.serve(&[(3, 0, 1), (4, 5, 2)]);
            home.put(&server.files());
            home.take_over().expect("the migration starts over");
        }
        assert_eq!(state_of(&home.tree()), server.state, "after {steps} steps");
        if is_done {
            let made = &life.0.lock().0;
            let is_flushed_first = made.windows(2).all(|two| two[1] != "rename" || two[0] == "flush");
            assert!(steps > 10 && is_flushed_first && made.ends_with(&["rename", "flush"]), "{made:?}");
            return;
        }
    }
}
