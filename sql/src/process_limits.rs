//! The resource limits of this process: it has a lower CPU priority than a node, is the OOM killer's first
//! choice, and has a memory limit.
//!
//! Invariant: reaching the memory limit is always reported on stderr.
use crate::meter::Limits;
use anyhow::{Context as _, Result};
use std::alloc::{GlobalAlloc, Layout, System};
use std::io::{self, Write as _};
use std::sync::OnceLock;

/// The stack size of a thread that plans or computes. Both recurse as deeply as a statement is nested.
pub(crate) const STACK_BYTES: usize = 64 << 20;
/// The part of the data limit that is not the query's: two such stacks, smaller stacks, and static variables.
const OWN_BYTES: u64 = 2 * STACK_BYTES as u64 + (32 << 20);

static OUT_OF_MEMORY_MESSAGE: OnceLock<String> = OnceLock::new();

#[global_allocator]
static ALLOCATOR: ReportingAllocator = ReportingAllocator;

/// Applies the limits to this process, irreversibly.
pub(crate) fn enter(limits: &Limits) -> Result<()> {
    // These two may be unavailable, and a query is correct without them.
    let _refused = std::fs::write("/proc/self/oom_score_adj", "1000");
    // SAFETY: the call takes only integers. It applies to the calling thread and those that it starts.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, limits.nice.into()) };
    if limits.max_memory == 0 {
        return Ok(());
    }
    let mib = limits.max_memory;
    OUT_OF_MEMORY_MESSAGE.get_or_init(|| {
        format!(
            "zoolog: the query needs more than {mib} MiB of memory; reduce its state or raise --max-memory\n"
        )
    });
    let bytes = mib.saturating_mul(1 << 20).saturating_add(OWN_BYTES);
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the first call writes one rlimit, and the second reads it.
    let is_set = unsafe {
        libc::getrlimit(libc::RLIMIT_DATA, &raw mut limit) == 0 && {
            limit.rlim_cur = bytes.min(limit.rlim_max);
            libc::setrlimit(libc::RLIMIT_DATA, &raw const limit) == 0
        }
    };
    is_set.then_some(()).ok_or_else(io::Error::last_os_error).context("cannot set the memory limit")
}

/// The system allocator, wrapped to exit with a message when an allocation fails.
struct ReportingAllocator;

#[inline(always)]
fn given(memory: *mut u8) -> *mut u8 {
    if memory.is_null()
        && let Some(words) = OUT_OF_MEMORY_MESSAGE.get()
    {
        let _unread = io::stderr().write_all(words.as_bytes());
        // SAFETY: it ends the process, and runs nothing that could allocate.
        unsafe { libc::_exit(1) }
    }
    memory
}

// SAFETY: every call is passed on to the system's allocator as it is.
unsafe impl GlobalAlloc for ReportingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        given(unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        given(unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        given(unsafe { System.realloc(memory, layout, size) })
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        unsafe { System.dealloc(memory, layout) }
    }
}
