//! A short scheduler time slice for coordination threads.
//!
//! Since Linux 6.12, a waking thread preempts one with a longer slice. A ZooKeeper request then does not wait for a busy broker thread to
//! use up its slice. Unlike a priority, this needs no privilege and does not change any thread's share of the CPU. Older kernels ignore it.
#![allow(unsafe_code, reason = "rustix has no sched_setattr")]

/// Several times shorter than the default, and still longer than a typical request.
const COORDINATION_SLICE_NS: u64 = 300_000;

/// Gives the calling thread the short slice. Threads inherit it, so call this before building the runtime that opens a node.
pub fn use_coordination_time_slice() {
    set_slice(COORDINATION_SLICE_NS);
}

/// Gives the calling thread the system's default slice.
pub(crate) fn use_default_time_slice() {
    set_slice(0);
}

#[cfg(target_os = "linux")]
fn attributes() -> Option<libc::sched_attr> {
    // SAFETY: the structure consists of integers, and the kernel writes no more than its size.
    unsafe {
        let mut attributes: libc::sched_attr = std::mem::zeroed();
        let result =
            libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size_of::<libc::sched_attr>(), 0);
        (result == 0).then_some(attributes)
    }
}

/// Keeps the nice value, and leaves a thread alone if the operator has chosen another policy. A failure only costs latency.
#[cfg(target_os = "linux")]
fn set_slice(nanoseconds: u64) {
    if let Some(mut attributes) =
        attributes().filter(|it| it.sched_policy == libc::SCHED_OTHER.unsigned_abs())
    {
        attributes.sched_runtime = nanoseconds;
        // SAFETY: the kernel only reads the structure, whose size field it has filled in itself.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    }
}

#[cfg(not(target_os = "linux"))]
fn set_slice(_: u64) {}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::DedicatedRuntime;

    #[test]
    fn only_coordination_threads_get_the_short_slice() {
        let current = || attributes().map(|it| (it.sched_runtime, it.sched_nice));
        let default = current();
        use_coordination_time_slice();
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            // Older kernels report no slice.
            let short = default.map(|(slice, nice)| (slice.min(COORDINATION_SLICE_NS), nice));
            assert_eq!(tokio::spawn(async move { current() }).await.unwrap(), short);
            let broker = DedicatedRuntime::start("broker", 1).unwrap();
            assert_eq!(broker.handle().spawn(async move { current() }).await.unwrap(), default);
        });
    }
}
