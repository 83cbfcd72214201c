//! Many storms, one seed after another, some at a time. Invariant: a seed's outcome depends on nothing but the seed and the planted bug.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::random_faults;
use crate::coverage::{Coverage, CoveragePoint, quietly};
use crate::mutant::Mutant;

/// What storms must bring about, or they prove nothing.
const MUST_HAPPEN: [CoveragePoint; 13] = [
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
];

/// A seed that broke a promise.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The seed.
    pub seed: u64,
    /// The promise, and how it was broken.
    pub how: String,
}

/// What came of many seeds.
#[derive(Debug, Default)]
pub struct Sweep {
    /// How often what happened.
    pub seen: Coverage,
    /// The first seed that broke a promise, of those that were run; none was begun after it.
    pub broken: Option<Broken>,
}

impl Sweep {
    /// What never happened, although storms are there to bring it about.
    pub fn missed(&self) -> Vec<&'static str> {
        let missed = MUST_HAPPEN.into_iter().filter(|sight| self.seen.count(*sight) == 0);
        missed.map(CoveragePoint::name).collect()
    }
}

/// Runs `count` seeds from `first` on, `threads` at a time, until one breaks a promise.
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
                    let mut broken = broken.lock().expect("nobody panics while holding it");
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

/// Runs one seed; `is_loud` prints every event on standard error.
///
/// # Errors
/// Which promise was broken, and how.
pub fn run(seed: u64, mutant: Option<Mutant>, is_loud: bool) -> Result<Coverage, String> {
    let storm = || random_faults::run(seed, mutant, is_loud).into_seen();
    quietly(|| catch_unwind(AssertUnwindSafe(storm))).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
    })
}
