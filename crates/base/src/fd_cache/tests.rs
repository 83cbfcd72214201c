//! Tests of a cache of three descriptors on the real file system.
use super::*;
use std::cell::Cell;
use std::fs;
use tempfile::TempDir;

const OPEN_MAX: usize = 3;

struct Case {
    disk: FdCacheDisk,
    dir: TempDir,
}

impl Case {
    fn new() -> Case {
        Case { disk: FdCacheDisk::new(OPEN_MAX), dir: tempfile::tempdir().expect("a directory") }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    /// Creates a file whose content is its name.
    fn create(&self, name: &str) -> Arc<dyn File> {
        let path = self.path(name);
        self.disk.create_dir_all(path.parent().expect("a parent")).expect("its directory");
        let file = self.disk.open(&path, OpenMode::Truncate).expect("a file");
        file.write_all_at(name.as_bytes(), 0).expect("written");
        file
    }

    /// Uses so many other files that all earlier ones are closed, if they can be.
    fn evict_all(&self) {
        let _others: Vec<_> =
            (0..4 * OPEN_MAX).map(|number| self.create(&format!("others/{number}"))).collect();
    }

    #[cfg(target_os = "linux")]
    fn open_count(&self) -> usize {
        let descriptors = fs::read_dir("/proc/self/fd").expect("the open files").flatten();
        let targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
        targets.filter(|target| target.starts_with(self.dir.path())).count()
    }
}

fn content(file: &Arc<dyn File>) -> String {
    let mut content = Vec::new();
    file.append_to(&mut content, 100, 0).expect("read");
    String::from_utf8(content).expect("text")
}

#[cfg(target_os = "linux")]
#[test]
fn many_files_are_read_and_written_with_few_descriptors() {
    let case = Case::new();
    let files: Vec<_> = (10..30).map(|number| case.create(&number.to_string())).collect();
    for (number, file) in (10..).zip(&files) {
        file.write_all_at(b"!", 2).expect("written");
        assert_eq!(content(file), format!("{number}!"));
        assert_eq!(case.open_count(), OPEN_MAX);
    }
    drop(files);
    assert!(case.open_count() == 0 && case.disk.ledger.is_empty());
}

#[cfg(target_os = "linux")]
#[test]
fn zero_copy_handles_do_not_exceed_the_open_file_limit() {
    let case = Case::new();
    let files: Vec<_> = (0..20).map(|number| case.create(&number.to_string())).collect();
    let lent: Vec<_> = files.iter().filter_map(|file| file.system_file()).collect();
    assert_eq!((lent.len(), case.open_count()), (OPEN_MAX, OPEN_MAX + 1));
    assert_eq!(content(&files[10]), "10");
    drop(lent);
    assert!(files[11].system_file().is_some());
}

#[test]
fn a_closed_file_follows_renames_of_itself_and_its_directory() {
    let case = Case::new();
    let (moved, beside) = (case.create("a/x"), case.create("a-b/x"));
    case.evict_all();
    case.disk.rename(&case.path("a/x"), &case.path("a/y")).expect("renamed");
    let _successor = case.create("a/x");
    case.disk.rename(&case.path("a"), &case.path("b")).expect("renamed");
    assert!(case.disk.rename(&case.path("b"), &case.path("nowhere/c")).is_err());
    moved.write_all_at(b"A", 0).expect("written");
    assert_eq!(fs::read_to_string(case.path("b/y")).expect("read"), "A/x");
    assert_eq!(content(&beside), "a-b/x");
}

#[test]
fn a_closed_file_stays_usable_after_unlink() {
    let case = Case::new();
    let names = ["removed", "replaced"];
    let files = names.map(|name| case.create(name));
    case.evict_all();
    case.disk.remove_file(&case.path("removed")).expect("removed");
    case.disk.write_file_atomic(&case.path("replaced"), b"new").expect("replaced");
    case.evict_all();
    assert_eq!(files.each_ref().map(content), names);
}

#[cfg(target_os = "linux")]
#[test]
fn files_of_a_removed_directory_do_not_use_up_the_limit() {
    let case = Case::new();
    let files: Vec<_> = (0..20).map(|number| case.create(&format!("folder/{number}"))).collect();
    case.disk.remove_dir_all(&case.path("folder")).expect("removed");
    assert_eq!((case.open_count(), content(&files[19])), (OPEN_MAX, "folder/19".to_owned()));
    case.evict_all();
    assert_eq!(case.open_count(), 0);
    assert!(files.iter().all(|file| file.length().is_err()));
}

#[test]
fn external_changes_to_a_closed_file_are_an_error() {
    let case = Case::new();
    let (removed, replaced) = (case.create("removed"), case.create("replaced"));
    case.evict_all();
    fs::write(case.path("new"), "new").expect("written");
    fs::rename(case.path("new"), case.path("replaced")).expect("replaced");
    fs::remove_file(case.path("removed")).expect("removed");
    assert!(removed.write_all_at(b"x", 9).is_err() && !case.path("removed").exists());
    assert!(replaced.write_all_at(b"x", 0).is_err());
    assert_eq!(fs::read_to_string(case.path("replaced")).expect("read"), "new");
}

#[cfg(target_os = "linux")]
#[test]
fn a_flush_reports_the_failure_of_the_flush_before_closing() {
    let case = Case::new();
    let device = case.disk.open(Path::new("/dev/null"), OpenMode::ReadWrite).expect("a device");
    // This much is flushed in pieces, which a device rejects with a different error than a plain fsync.
    device.write_all_at(&vec![0; 5 << 20], 0).expect("written");
    case.evict_all();
    let failure = || device.sync_data().expect_err("a device has no flush").raw_os_error();
    assert_eq!((failure(), failure()), (Some(libc::ESPIPE), Some(libc::EINVAL)));
}

#[test]
fn idle_files_are_closed_when_descriptors_run_out() {
    let case = Case::new();
    let file = case.create("idle");
    let tries = Cell::new(0);
    let refused = case.disk.ledger.open(|| {
        tries.set(tries.get() + 1);
        Err::<(), _>(io::Error::from_raw_os_error(libc::EMFILE))
    });
    assert!(refused.is_err());
    assert_eq!(tries.get(), 2, "once more for the one that could be closed");
    assert_eq!(content(&file), "idle");
}

#[test]
fn files_are_used_concurrently_while_their_directory_is_renamed() {
    const ROUNDS: u64 = 20;
    let case = Case::new();
    let files: Vec<_> = (0..8).map(|number| case.create(&format!("0/{number}"))).collect();
    std::thread::scope(|scope| {
        for share in files.chunks(4) {
            scope.spawn(move || {
                for at in 3..3 + ROUNDS {
                    share.iter().for_each(|file| file.write_all_at(b".", at).expect("written"));
                }
            });
        }
        for name in 0..200 {
            let (from, to) = (case.path(&name.to_string()), case.path(&(name + 1).to_string()));
            case.disk.rename(&from, &to).expect("renamed");
        }
    });
    for (number, file) in files.iter().enumerate() {
        assert_eq!(content(file), format!("0/{number}{}", ".".repeat(ROUNDS as usize)));
    }
}
