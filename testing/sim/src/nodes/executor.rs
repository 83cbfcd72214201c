//! A runtime under the simulator's time, whose thread can be blocked in a disk call.
//!
//! While its disk is slow, a runtime is driven by a helper thread. A slow call parks that thread, with all locks that it holds, and the
//! simulation continues without it.
//!
//! Invariant: the simulator waits while a helper thread runs, so only one thread runs at a time and a seed stays deterministic.
use std::cell::OnceCell;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Waker};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;

/// The stack of a helper thread. Unoptimized futures are large.
const STACK_BYTES: usize = 16 << 20;

thread_local! {
    /// On a helper thread: where it reports the duration of a call, and where it waits for the call's end.
    static SIMULATOR: OnceCell<(Sender<u64>, Receiver<()>)> = const { OnceCell::new() };
}

/// Blocks the calling helper thread for this much simulated time. Other threads continue at once.
pub(super) fn block_for(ms: u64) {
    SIMULATOR.with(|simulator| {
        if let Some((blocks, resumes)) = simulator.get() {
            // Both fail once the process has been killed.
            let _resumed = blocks.send(ms).is_ok() && resumes.recv().is_ok();
        }
    });
}

/// A helper thread.
struct Helper {
    thread: JoinHandle<()>,
    blocks: Receiver<u64>,
    resumes: Sender<()>,
    blocked_until_ms: u64,
}

impl Helper {
    fn finish(self) {
        drop(self.resumes);
        // The panic hook has recorded a panic.
        let _ended = self.thread.join();
    }
}

/// One runtime of a process. Times are milliseconds since its start.
pub(super) struct Executor {
    runtime: Arc<Runtime>,
    origin: Instant,
    blocked: Option<Helper>,
}

impl Executor {
    pub(super) fn new() -> Executor {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = Arc::new(runtime.expect("a runtime without I/O needs nothing of the machine"));
        let origin = runtime.block_on(async { Instant::now() });
        Executor { runtime, origin, blocked: None }
    }

    pub(super) fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Whether its thread is in a disk call.
    pub(super) fn is_blocked(&self) -> bool {
        self.blocked.is_some()
    }

    /// Runs the tasks until this time, or until one blocks.
    pub(super) fn run_until(&mut self, ms: u64, may_block: bool) {
        let (runtime, until) = (self.runtime.clone(), self.origin + Duration::from_millis(ms));
        let run = move || runtime.block_on(async { tokio::time::sleep_until(until).await });
        let helper = match self.blocked.take_if(|helper| helper.blocked_until_ms <= ms) {
            Some(helper) => {
                self.skip_to(ms);
                helper.resumes.send(()).expect("the thread waits for this");
                helper
            }
            None if self.is_blocked() => return,
            None if !may_block => return run(),
            None => {
                let ((reports, blocks), (resumes, resumed)) = (channel(), channel());
                let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
                    SIMULATOR.with(|simulator| drop(simulator.set((reports, resumed))));
                    run();
                });
                Helper {
                    thread: thread.expect("a thread can be started"),
                    blocks,
                    resumes,
                    blocked_until_ms: 0,
                }
            }
        };
        match helper.blocks.recv() {
            Ok(for_ms) => self.blocked = Some(Helper { blocked_until_ms: ms + for_ms, ..helper }),
            Err(_) => helper.finish(),
        }
    }

    /// Moves the clock forward without running a task, so that all timers up to this time are due at once.
    pub(super) fn skip_to(&self, ms: u64) {
        let _entered = self.runtime.enter();
        let by = (self.origin + Duration::from_millis(ms)).saturating_duration_since(Instant::now());
        // The first poll moves the clock; the rest of the future only yields.
        let _pending = pin!(tokio::time::advance(by)).poll(&mut Context::from_waker(Waker::noop()));
    }

    /// Lets a blocked thread run to its end, before the runtime is dropped.
    pub(super) fn unblock(&mut self) {
        if let Some(helper) = self.blocked.take() {
            helper.finish();
        }
    }
}
