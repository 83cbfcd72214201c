//! Warnings about values that may make a result differ from what the user expects.
//!
//! A process runs one statement or one job, so the warnings are process-wide. Invariant: their number and length are bounded.
use std::sync::{Mutex, MutexGuard, PoisonError};

const WARNINGS_MAX: usize = 12;
const CHARS_MAX: usize = 400;

/// The category, subject and text of each warning.
type Warnings = Vec<(&'static str, String, String)>;

fn lock() -> MutexGuard<'static, Warnings> {
    static WARNINGS: Mutex<Warnings> = Mutex::new(Vec::new());
    WARNINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records the first warning of a category about a subject.
#[cold]
pub fn warn(category: &'static str, subject: &str, text: impl FnOnce() -> String) {
    let mut all = lock();
    if all.len() < WARNINGS_MAX && !all.iter().any(|it| it.0 == category && it.1 == subject) {
        all.push((category, subject.to_owned(), text().chars().take(CHARS_MAX).collect()));
    }
}

/// The warnings so far.
pub fn all() -> Vec<String> {
    lock().iter().map(|(_, _, text)| text.clone()).collect()
}

/// Discards the warnings so far.
pub fn clear() {
    lock().clear();
}

/// Warns if a time that was read from a number is outside the years 1971 to 2199, which suggests a wrong unit.
pub fn check_epoch(subject: &str, ms: i64) {
    const YEAR_MS: i64 = 31_556_952_000;
    if ms != 0 && !(YEAR_MS..230 * YEAR_MS).contains(&ms) {
        warn("epoch", subject, || {
            format!(
                "{subject} has a time in the year {}; if its unit is wrong, declare the column as TIMESTAMP EPOCH SECONDS, \
                 MILLISECONDS, MICROSECONDS or NANOSECONDS",
                1970 + ms.div_euclid(YEAR_MS)
            )
        });
    }
}
