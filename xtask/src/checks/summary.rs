//! The result of a step, and the summary of a run: the time of each step, the slowest tests, and everything that was skipped.
//!
//! The last line has the form `N passed, N failed`, counted in steps.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::child::{self, Cost};

const SLOWEST_TESTS: usize = 20;

/// The reasons for which CI may skip something. Any other skip means that a tool is missing, and fails the step there.
const EXPECTED_SKIPS: [&str; 5] = [
    // Another command runs it, and the reason names that command.
    "`cargo xtask ",
    // The same suite also runs against one node.
    "needs a single node",
    // These need files or a host that not every CI service has.
    "the samples lie beside the checkout",
    "the host's disk is below the lowest threshold",
    super::deny::NO_ADVISORIES,
];

/// A step that has run.
pub(super) struct Step {
    pub(super) name: String,
    pub(super) error: Option<String>,
    pub(super) cost: Cost,
    pub(super) details: Details,
}

/// What a step reports besides its result.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Details {
    pub(super) tests: Vec<TestTime>,
    pub(super) skips: Vec<Skip>,
    /// Tests of upstream suites that failed at first.
    pub(super) rerun: Vec<String>,
}

/// The time that a test took.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TestTime {
    pub(super) name: String,
    pub(super) elapsed: Duration,
    /// Known for a test that has a process of its own.
    pub(super) cpu: Option<Duration>,
}

/// A test or a check that did not run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Skip {
    /// The file of the test, or the name of the check.
    pub(super) place: String,
    pub(super) reason: String,
}

impl Details {
    fn deny_unexpected_skips(&self) -> Result<()> {
        let is_unexpected = |skip: &&Skip| !EXPECTED_SKIPS.iter().any(|reason| skip.reason.contains(reason));
        let unexpected = self.skips.iter().filter(is_unexpected);
        let mut unexpected: Vec<String> =
            unexpected.map(|skip| format!("{} ({})", skip.place, skip.reason)).collect();
        unexpected.dedup();
        ensure!(unexpected.is_empty(), "CI must not skip {}", unexpected.join(", "));
        Ok(())
    }
}

impl Step {
    /// Runs a step, and prints a line before and after it.
    pub(super) fn run(name: &str, work: impl FnOnce(&mut Details) -> Result<()>) -> Step {
        println!("==> {name}");
        let mut details = Details::default();
        let (mut result, cost) = child::measure(|| work(&mut details));
        if std::env::var("CI").is_ok_and(|value| value == "true") {
            result = result.and_then(|()| details.deny_unexpected_skips());
        }
        let error = result.err().map(|error| format!("{error:#}"));
        let outcome = error.as_ref().map_or("ok".to_owned(), |error| format!("FAILED: {error}\n"));
        println!("<== {name} after {:.1} s: {outcome}", cost.elapsed.as_secs_f64());
        Step { name: name.to_owned(), error, cost, details }
    }
}

/// Prints the summary. Fails if a step failed.
pub(super) fn conclude(steps: &[Step], elapsed: Duration) -> Result<()> {
    print!("{}", text(steps, elapsed)?);
    let failed = steps.iter().filter(|step| step.error.is_some()).count();
    println!("\n{} passed, {failed} failed", steps.len() - failed);
    ensure!(failed == 0, "{failed} of {} steps failed", steps.len());
    Ok(())
}

fn text(steps: &[Step], elapsed: Duration) -> Result<String> {
    let mut text = String::new();
    let mut tests: Vec<_> =
        steps.iter().flat_map(|step| step.details.tests.iter().map(move |test| (step, test))).collect();
    tests.sort_by_key(|(_, test)| Reverse(test.elapsed));
    if !tests.is_empty() {
        writeln!(text, "\nslowest tests:")?;
    }
    for (step, test) in tests.iter().take(SLOWEST_TESTS) {
        writeln!(text, "{:>8.1} s  {}: {}", test.elapsed.as_secs_f64(), step.name, test.name)?;
    }
    write_skips(&mut text, steps)?;
    writeln!(text, "\n{:<24}{:>10}{:>10}{:>8}", "step", "elapsed s", "CPU s", "tests")?;
    let total = Cost { elapsed, cpu: steps.iter().map(|step| step.cost.cpu).sum() };
    let rows = steps
        .iter()
        .map(|step| (step.name.as_str(), step.cost, step.details.tests.len(), step.error.is_some()));
    for (name, cost, tests, has_failed) in rows.chain([("total", total, tests.len(), false)]) {
        let (elapsed, cpu) = (cost.elapsed.as_secs_f64(), cost.cpu.as_secs_f64());
        let mark = if has_failed { "  FAILED" } else { "" };
        writeln!(text, "{name:<24}{elapsed:>10.1}{cpu:>10.1}{tests:>8}{mark}")?;
    }
    for step in steps {
        if !step.details.rerun.is_empty() {
            writeln!(text, "\n{} reran upstream tests: {}", step.name, step.details.rerun.join(", "))?;
        }
        if let Some(error) = &step.error {
            writeln!(text, "\n{} FAILED: {error}", step.name)?;
        }
    }
    Ok(text)
}

/// Lists each reason with the number of skipped tests in each file.
fn write_skips(text: &mut String, steps: &[Step]) -> Result<()> {
    let mut reasons: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for skip in steps.iter().flat_map(|step| &step.details.skips) {
        *reasons.entry(&skip.reason).or_default().entry(&skip.place).or_default() += 1;
    }
    for (reason, places) in reasons {
        writeln!(text, "\n{} skipped: {reason}", places.values().sum::<usize>())?;
        for (place, count) in places {
            writeln!(text, "{count:>8}  {place}")?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skip(place: &str, reason: &str) -> Skip {
        Skip { place: place.to_owned(), reason: reason.to_owned() }
    }

    #[test]
    fn the_summary_has_times_slow_tests_skips_and_failures() {
        let test = |name: &str, seconds| TestTime {
            name: name.to_owned(),
            elapsed: Duration::from_secs(seconds),
            cpu: None,
        };
        let details = Details {
            tests: vec![test("quick", 1), test("slow", 7)],
            skips: vec![skip("test_a.py", "needs helm"), skip("test_a.py", "needs helm")],
            rerun: vec!["test_theirs".to_owned()],
        };
        let cost = Cost { elapsed: Duration::from_secs(8), cpu: Duration::from_secs(3) };
        let steps = [Step { name: "compat-a".to_owned(), error: Some("test_b".to_owned()), cost, details }];
        let expected = "
slowest tests:
     7.0 s  compat-a: slow
     1.0 s  compat-a: quick

2 skipped: needs helm
       2  test_a.py

step                     elapsed s     CPU s   tests
compat-a                       8.0       3.0       2  FAILED
total                          9.0       3.0       2

compat-a reran upstream tests: test_theirs

compat-a FAILED: test_b
";
        assert_eq!(text(&steps, Duration::from_secs(9)).unwrap(), expected);
        assert!(conclude(&steps, Duration::ZERO).is_err());
    }

    #[test]
    fn a_missing_tool_is_not_an_expected_skip() {
        let check = |reason| {
            Details { skips: vec![skip("test_a.py", reason)], ..Details::default() }.deny_unexpected_skips()
        };
        assert_eq!(check("needs helm").unwrap_err().to_string(), "CI must not skip test_a.py (needs helm)");
        check("long: runs in `cargo xtask soak`").unwrap();
    }
}
