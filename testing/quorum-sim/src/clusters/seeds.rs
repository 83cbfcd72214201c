//! Runs randomized fault simulations for many seeds, several in parallel. Invariant: a seed's outcome depends only on the seed
//! and the planted bug.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::random_faults;
use crate::coverage::{Coverage, CoveragePoint, quietly};
use crate::mutant::Mutant;

/// The coverage points that the simulations must hit to be meaningful.
const MUST_HAPPEN: [CoveragePoint; 17] = [
    CoveragePoint::Leader,
    CoveragePoint::LostLeader,
    CoveragePoint::VoteRefused,
    CoveragePoint::CommittedWrite,
    CoveragePoint::Divergence,
    CoveragePoint::Truncation,
    CoveragePoint::SnapshotInstalled,
    CoveragePoint::Repair,
    CoveragePoint::VoterAdded,
    CoveragePoint::VoterRemoved,
    CoveragePoint::VoterUpdated,
    CoveragePoint::EpochEnded,
    CoveragePoint::FailedFlush,
    CoveragePoint::PartialAcknowledgement,
    CoveragePoint::PipelineEnded,
    CoveragePoint::DiskLost,
    CoveragePoint::UnrecordedDiskLost,
];

/// A seed that violated an invariant.
#[derive(Clone, Debug)]
pub struct Broken {
    pub seed: u64,
    /// A description of the violation.
    pub how: String,
}

/// The result of many seeds.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The coverage counts.
    pub seen: Coverage,
    /// The first of the seeds that ran and violated an invariant. No seed was started after it.
    pub broken: Option<Broken>,
}

impl Sweep {
    /// The required coverage points that were never hit.
    pub fn missed(&self) -> Vec<&'static str> {
        let missed = MUST_HAPPEN.into_iter().filter(|point| self.seen.count(*point) == 0);
        missed.map(CoveragePoint::name).collect()
    }
}

/// Runs `count` seeds from `first`, `threads` at a time, until one violates an invariant.
pub fn sweep(first: u64, count: u64, threads: usize, mutant: Option<Mutant>) -> Sweep {
    let (next, seen, broken) = (AtomicU64::new(0), Coverage::default(), Mutex::new(None::<Broken>));
    let work = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            if at >= count {
                return;
            }
            let seed = first.wrapping_add(at);
            match run(seed, mutant, false) {
                Ok(happened) => seen.add(&happened),
                Err(how) => {
                    next.store(count, Ordering::Relaxed);
                    let mut broken = broken.lock().expect("the lock is not poisoned");
                    if broken.as_ref().is_none_or(|known| seed < known.seed) {
                        *broken = Some(Broken { seed, how });
                    }
                    return;
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(work);
        }
    });
    Sweep { seen, broken: broken.into_inner().expect("the threads have ended") }
}

/// Runs one seed. `is_verbose` prints every event to standard error.
///
/// # Errors
/// A description of the violated invariant.
pub fn run(seed: u64, mutant: Option<Mutant>, is_verbose: bool) -> Result<Coverage, String> {
    let run_seed = || random_faults::run(seed, mutant, is_verbose).into_seen();
    quietly(|| catch_unwind(AssertUnwindSafe(run_seed))).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
    })
}
