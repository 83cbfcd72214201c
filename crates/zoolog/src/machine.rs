//! What the process asks of the machine itself: more open files, less idle memory, which signals it was started to ignore.
#![allow(unsafe_code, reason = "sigaction, mallopt and pre_exec have no safe form")]
use base::{Descriptors, FdCacheDisk, World};
use std::ptr;
use std::sync::Arc;

/// The real `World`, for a process that may have any number of partitions.
pub(crate) fn world() -> World {
    limit_allocator_caches();
    match Descriptors::raise() {
        Ok(descriptors) => {
            let disk = FdCacheDisk::new(descriptors.for_files());
            World { disk: Arc::new(disk), ..World::system() }
        }
        Err(error) => {
            tracing::warn!(%error, "cannot raise the open file limit (ulimit -n); many connections or partitions may exhaust it");
            World::system()
        }
    }
}

/// Under a memory limit below 1 GiB, makes the allocator map each large buffer separately, and use two arenas. Otherwise every thread's
/// arena keeps its own peak, and together they take several times the memory budget. With more memory, the speed is worth that.
fn limit_allocator_caches() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if base::MemoryBudget::bytes_of_process() < base::MemoryBudget::BYTES_MAX / 4 {
        // SAFETY: the calls take no pointer, and lock the allocator. The first one ends the automatic tuning of both thresholds.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, 256 << 10);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 2 << 20);
            libc::mallopt(libc::M_ARENA_MAX, 2);
        }
    }
}

/// Whether the process ignores a signal, which its parent can arrange.
pub(crate) fn ignores(signal: libc::c_int) -> bool {
    // SAFETY: an all-zero sigaction is valid, and without a new action the call only fills it in.
    unsafe {
        let mut present: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, ptr::null(), &raw mut present) == 0 && present.sa_sigaction == libc::SIG_IGN
    }
}

/// Makes a child process receive SIGTERM when this process exits for any reason.
pub(crate) fn end_with_parent(command: &mut tokio::process::Command) {
    #[cfg(target_os = "linux")]
    // SAFETY: prctl is safe to call between fork and exec, and touches nothing but the new process itself.
    unsafe {
        command.pre_exec(|| {
            Ok(rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM))?)
        });
    }
    #[cfg(not(target_os = "linux"))]
    let _ = command;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_are_raised_to_the_hard_limit() {
        let limit = Descriptors::raise().expect("the limit can be set");
        assert!(limit.for_files() > 0);
        assert_eq!(Descriptors::of_process().for_files(), limit.for_files());
    }
}
