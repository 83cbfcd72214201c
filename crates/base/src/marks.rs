//! Coverage marks: they show which rare branches a simulator has reached.
//!
//! A build without debug assertions records nothing.
use std::collections::BTreeSet;
use std::sync::{LazyLock, Once};

use crate::Mutex;

static REACHED: LazyLock<Mutex<BTreeSet<&'static str>>> = LazyLock::new(|| Mutex::new(BTreeSet::new()));

/// Records that a rare branch was reached. The name is a literal of the form `"crate.what_happened"`.
#[macro_export]
macro_rules! mark {
    ($name:literal) => {
        if cfg!(debug_assertions) {
            static FIRST: ::std::sync::Once = ::std::sync::Once::new();
            $crate::marks::record(&FIRST, $name);
        }
    };
}

#[doc(hidden)]
pub fn record(first: &Once, name: &'static str) {
    first.call_once(|| _ = REACHED.lock().insert(name));
}

/// The marks that this process has reached.
pub fn reached() -> BTreeSet<&'static str> {
    REACHED.lock().clone()
}

/// Asserts in a test that this process has reached a mark. `cargo xtask test` runs each test in its own process.
///
/// # Panics
/// The mark was not reached, in a build that records marks.
#[track_caller]
pub fn assert_reached(name: &str) {
    if cfg!(debug_assertions) {
        assert!(reached().contains(name), "the coverage mark {name} was not reached");
    }
}
