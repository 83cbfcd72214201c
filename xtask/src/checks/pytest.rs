//! Runs a black-box suite as a step, and reads the results that compat/harness/results.py writes.
//!
//! Invariant: a test is rerun only if it belongs to another project's suite, whose races we cannot fix.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::summary::{Details, Skip, TestTime};
use crate::process::{self, Ended};

/// Each test has a timeout of its own. This one ends a suite that hangs between tests.
const SUITE_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

/// In the list of failures, the prefix of an upstream test that one of our tests ran.
const LEDGER_PREFIX: &str = "ledger ";

/// Runs the tests in `dir` with the command that `pytest` returns.
pub(super) fn run(pytest: impl Fn() -> Command, dir: &str, details: &mut Details) -> Result<()> {
    let scratch = tempfile::tempdir().context("cannot create a directory for the results")?;
    let [results, failures] = ["results", "failures"].map(|name| scratch.path().join(name));
    let first =
        print_output(pytest().arg(dir).env("ZOOLOG_RESULTS", &results).env("ZOOLOG_FAILURES", &failures));
    let reasons = read_results(&text_of(&results), details)?;
    let Err(error) = first else { return Ok(()) };
    let failed = text_of(&failures);
    let (upstream, mut ours): (Vec<&str>, Vec<&str>) =
        failed.lines().partition(|line| line.starts_with(LEDGER_PREFIX));
    // With pytest-xdist, two processes note each failure.
    ours.dedup();
    if ours.is_empty() {
        return Err(error);
    }
    if !ours.iter().all(|test| runs_upstream_tests(test)) {
        // The summary repeats the reasons, because a CI service may show only the end of the output.
        let describe = |test: &&str| match reasons.get(*test) {
            Some(reason) => format!("{test}: {reason}"),
            None => (*test).to_owned(),
        };
        bail!("these tests failed:\n    {}", ours.iter().map(describe).collect::<Vec<_>>().join("\n    "));
    }
    let rerun = if upstream.is_empty() { &ours } else { &upstream };
    details.rerun.extend(rerun.iter().map(|test| test.trim_start_matches(LEDGER_PREFIX).to_owned()));
    print_output(pytest().args(&ours).env("ZOOLOG_AGAIN", &failures))
}

fn runs_upstream_tests(test: &str) -> bool {
    test.split("::").next().is_some_and(|file| file.ends_with("_upstream.py"))
}

/// Prints the output in one piece, because suites run in parallel. Of a suite that passes, the last line is enough.
fn print_output(command: &mut Command) -> Result<()> {
    let Ended { result, printed } = process::capture(command, SUITE_TIMEOUT);
    println!("{}", if result.is_ok() { printed.lines().last().unwrap_or_default() } else { &printed });
    result
}

/// Empty if the suite wrote nothing.
fn text_of(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Records the times and skips, and returns the first reason for each test's failure.
fn read_results(lines: &str, details: &mut Details) -> Result<BTreeMap<String, String>> {
    let mut reasons = BTreeMap::new();
    for line in lines.lines() {
        let result: Value =
            serde_json::from_str(line).with_context(|| format!("invalid test result: {line}"))?;
        let name = result["test"].as_str().unwrap_or_default();
        if let Some(reason) = result["skipped"].as_str() {
            let place = name.split("::").next().unwrap_or(name).to_owned();
            details.skips.push(Skip { place, reason: reason.to_owned() });
        } else if let Some(reason) = result["failed"].as_str() {
            reasons.entry(name.to_owned()).or_insert_with(|| reason.to_owned());
        } else {
            let elapsed = Duration::from_secs_f64(result["seconds"].as_f64().unwrap_or_default());
            details.tests.push(TestTime { name: name.to_owned(), elapsed, cpu: None });
        }
    }
    Ok(reasons)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a suite that reports these failures at first, and passes when it is rerun.
    fn flaky(failures: &str) -> (Result<()>, Details) {
        let script =
            format!("test -n \"$ZOOLOG_AGAIN\" || {{ printf '{failures}' > \"$ZOOLOG_FAILURES\"; exit 1; }}");
        let pytest = || {
            let mut command = Command::new("sh");
            command.args(["-c", &script]);
            command
        };
        let mut details = Details::default();
        (run(pytest, "kazoo", &mut details), details)
    }

    #[test]
    fn only_upstream_tests_get_a_second_try() {
        let upstream = "ledger test_lock.py::test_theirs\nkazoo/test_kazoo_upstream.py::test_suite\n";
        let (result, details) = flaky(upstream);
        assert!(result.is_ok());
        assert_eq!(details.rerun, ["test_lock.py::test_theirs"]);
        for failures in
            ["", "kazoo/test_a.py::test_ours\n", &format!("{upstream}kazoo/test_a.py::test_ours\n")]
        {
            let (result, details) = flaky(failures);
            assert!(result.is_err() && details.rerun.is_empty(), "{failures}");
        }
    }

    #[test]
    fn results_are_times_skips_or_failures() {
        let lines = r#"{"test": "a/test_a.py::test_one", "seconds": 2.0}
{"test": "a/test_a.py::test_one", "failed": "assert 1 == 2"}
{"test": "a/test_a.py::test_two", "skipped": "needs helm"}"#;
        let mut details = Details::default();
        let reasons = read_results(lines, &mut details).unwrap();
        assert_eq!(
            reasons,
            BTreeMap::from([("a/test_a.py::test_one".to_owned(), "assert 1 == 2".to_owned())])
        );
        let time =
            TestTime { name: "a/test_a.py::test_one".to_owned(), elapsed: Duration::from_secs(2), cpu: None };
        assert_eq!(details.tests, [time]);
        assert_eq!(
            details.skips,
            [Skip { place: "a/test_a.py".to_owned(), reason: "needs helm".to_owned() }]
        );
    }
}
