//! The reserve on a disk whose used space the test controls.
use super::*;
use crate::disk::SystemDisk;
use crate::test_disk::{Call, Faults, TestDisk};

const MIB: u64 = 1 << 20;
const TOTAL: u64 = 64 * MIB;
const SIZES: ReserveSizes = ReserveSizes { reserve_bytes: Some(8 * MIB), ballast_bytes: None };

/// Its free space is what `used` and the ballast files leave.
struct SmallDisk {
    dirs: Vec<PathBuf>,
    total: AtomicU64,
    used: AtomicU64,
    measurements: AtomicU64,
    _root: tempfile::TempDir,
}

impl Faults for SmallDisk {
    fn space(&self) -> io::Result<Space> {
        self.measurements.fetch_add(1, Ordering::Relaxed);
        let length = |dir: &PathBuf| std::fs::metadata(dir.join(BALLAST_FILE)).map_or(0, |found| found.len());
        let used = self.used.load(Ordering::Relaxed) + self.dirs.iter().map(length).sum::<u64>();
        let total = self.total.load(Ordering::Relaxed);
        Ok(Space { total, usable: total.saturating_sub(used) })
    }

    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        call.perform()
    }
}

impl SmallDisk {
    fn with_directories(count: usize) -> Arc<SmallDisk> {
        let root = tempfile::tempdir().unwrap();
        let dirs: Vec<_> = (0..count).map(|number| root.path().join(number.to_string())).collect();
        dirs.iter().for_each(|dir| std::fs::create_dir(dir).unwrap());
        Arc::new(SmallDisk { dirs, total: TOTAL.into(), used: 0.into(), measurements: 0.into(), _root: root })
    }

    fn reserves(self: &Arc<Self>, sizes: ReserveSizes) -> Vec<Arc<Reserve>> {
        let disk: Arc<dyn Disk> = Arc::new(TestDisk(self.clone()));
        let reserves = Reserve::for_directories(&disk, &self.dirs, sizes);
        reserves.iter().for_each(|reserve| reserve.refresh().unwrap());
        reserves
    }

    fn usable(&self) -> u64 {
        self.space().unwrap().usable
    }

    fn write(&self, reserve: &Reserve, priority: Priority, bytes: u64) -> bool {
        let admission = reserve.admit(priority, bytes);
        self.used.fetch_add(if admission.is_some() { bytes } else { 0 }, Ordering::Relaxed);
        admission.is_some()
    }
}

#[test]
fn each_priority_stops_at_its_level_with_few_measurements_and_resumes_with_a_margin() {
    let disk = SmallDisk::with_directories(1);
    let reserve = &disk.reserves(SIZES)[0];
    for (priority, left) in [(Priority::Low, 8 * MIB), (Priority::Medium, 6 * MIB), (Priority::High, 2 * MIB)]
    {
        while disk.write(reserve, priority, 1024) {}
        assert_eq!(disk.usable(), left, "{priority:?}");
        assert!(reserve.is_full() && reserve.status().unwrap().is_stopped(priority));
    }
    let measurements = disk.measurements.load(Ordering::Relaxed);
    assert!(measurements < 60, "{measurements} measurements for 59,000 writes");
    assert!(!disk.write(reserve, Priority::Low, 1));
    assert_eq!(disk.measurements.load(Ordering::Relaxed), measurements, "a rejection needs none");
    assert_eq!(reserve.status().unwrap().resumes_at(Priority::Low), 10 * MIB);
    for (freed, resumes) in [(7 * MIB, false), (MIB, true)] {
        disk.used.fetch_sub(freed, Ordering::Relaxed);
        reserve.refresh().unwrap();
        assert_eq!((disk.write(reserve, Priority::Low, 1), !reserve.is_full()), (resumes, resumes));
    }
}

#[test]
fn writes_in_progress_count_in_all_directories_of_a_file_system() {
    let disk = SmallDisk::with_directories(2);
    let reserves = disk.reserves(SIZES);
    let requests = reserves.iter().cycle().take(200);
    let admitted: Vec<_> = requests.filter_map(|reserve| reserve.admit(Priority::Low, MIB)).collect();
    // Two ballast files of 4 MiB and the reserve of 8 MiB.
    assert_eq!(admitted.len(), 48);
}

#[test]
fn concurrent_writers_do_not_overrun_the_reserve() {
    let disk = SmallDisk::with_directories(2);
    let reserves = disk.reserves(SIZES);
    std::thread::scope(|scope| {
        for reserve in reserves.iter().cycle().take(8) {
            scope.spawn(|| {
                while !reserve.is_full() {
                    disk.write(reserve, Priority::Low, 200_000);
                }
            });
        }
    });
    assert!((8 * MIB..10 * MIB).contains(&disk.usable()), "{} bytes are left", disk.usable());
}

#[test]
fn one_write_that_is_too_large_does_not_stop_the_others() {
    let disk = SmallDisk::with_directories(1);
    let reserve = &disk.reserves(SIZES)[0];
    assert!(!disk.write(reserve, Priority::Low, 60 * MIB));
    assert!(disk.write(reserve, Priority::Low, MIB) && !reserve.is_full());
}

#[test]
fn the_ballast_is_released_by_share_and_restored_before_writes_resume() {
    let disk = SmallDisk::with_directories(1);
    disk.reserves(SIZES);
    disk.used.store(60 * MIB, Ordering::Relaxed);
    // A process that starts on the full disk.
    let reserve = &disk.reserves(SIZES)[0];
    assert_eq!(disk.usable(), 0);
    for (share, usable) in [(BallastShare::Half, 2 * MIB), (BallastShare::All, 4 * MIB)] {
        while reserve.release_ballast(100_000, share) {}
        assert_eq!(disk.usable(), usable);
        assert!(!disk.write(reserve, Priority::High, 1), "released space is not for admitted writes");
    }
    reserve.refresh().unwrap();
    assert_eq!(disk.usable(), RESTORE_LEAVES_BYTES);
    disk.used.store(0, Ordering::Relaxed);
    reserve.refresh().unwrap();
    assert!(reserve.status().unwrap().ballast_bytes == 4 * MIB && !reserve.is_full());
}

#[test]
fn the_ballast_follows_its_setting_and_is_replaced_when_it_is_deleted() {
    let disk = SmallDisk::with_directories(1);
    for ballast_bytes in [0, 3 * MIB, MIB] {
        let sizes = ReserveSizes { reserve_bytes: Some(0), ballast_bytes: Some(ballast_bytes) };
        let reserve = &disk.reserves(sizes)[0];
        assert_eq!(disk.usable(), TOTAL - ballast_bytes);
        assert_eq!(std::fs::remove_file(reserve.dir().join(BALLAST_FILE)).is_ok(), ballast_bytes > 0);
        reserve.refresh().unwrap();
        assert_eq!(disk.usable(), TOTAL - ballast_bytes);
    }
}

#[test]
fn a_file_system_of_unknown_size_admits_everything() {
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let reserve =
        &Reserve::for_directories(&disk, &["/no such directory".into()], ReserveSizes::default())[0];
    reserve.refresh().unwrap();
    assert!(reserve.admit(Priority::Low, 1 << 50).is_some() && reserve.status().is_none());
}

#[test]
fn the_default_reserve_includes_the_ballast_and_grows_with_the_snapshot() {
    for (total, free, reserved) in [(256 * MIB, 44 * MIB, 16 * MIB), (80_000 * MIB, 200 * MIB, 96 * MIB)] {
        let disk = SmallDisk::with_directories(1);
        disk.total.store(total, Ordering::Relaxed);
        disk.used.store(total - free, Ordering::Relaxed);
        let reserve = &disk.reserves(ReserveSizes::default())[0];
        assert_eq!(reserve.status().unwrap().reserve_bytes, reserved);
        assert!(disk.write(reserve, Priority::Low, MIB));
        reserve.set_snapshot_bytes(100 * MIB);
        reserve.refresh().unwrap();
        let grown = if total > 256 * MIB { reserved + 300 * MIB } else { reserved };
        assert_eq!(reserve.status().unwrap().reserve_bytes, grown);
    }
}
