//! Where counting begins and ends.
//!
//! Invariant: callgrind counts exactly while [`counted`] runs.
#![allow(unsafe_code, reason = "callgrind finds a function by its exported name")]
use anyhow::{Context, Result};

/// How often a path runs: first to warm up one-time allocations and lookups, then to be counted.
pub(crate) struct Rounds {
    pub(crate) warm: usize,
    pub(crate) counted: usize,
}

impl Rounds {
    /// Runs the path. In each round `prepare` builds the input, `work` runs and is counted after the warm-up, and `check`
    /// validates the output. All of them get `state`.
    pub(crate) fn run<S, I, O>(
        &self,
        state: &mut S,
        mut prepare: impl FnMut(&mut S, usize) -> Result<I>,
        mut work: impl FnMut(&mut S, I) -> O,
        mut check: impl FnMut(&mut S, O) -> Result<()>,
    ) -> Result<()> {
        for round in 0..self.warm + self.counted {
            let mut input = Some(prepare(state, round)?);
            let mut output = None;
            let mut go = || output = input.take().map(|input| work(state, input));
            if round < self.warm {
                go()
            } else {
                counted(&mut go)
            }
            check(state, output.context("a round without a result")?)?;
        }
        Ok(())
    }
}

/// Runs `work` with counting enabled. xtask/src/guard.rs passes this function's name to callgrind.
#[unsafe(export_name = "guard_counted")]
#[inline(never)]
pub(crate) fn counted(work: &mut dyn FnMut()) {
    work();
    // Prevents a tail call, which would leave this function too early.
    std::hint::black_box(());
}
