//! Runs Rust tests and simulator seeds. Each has a process of its own, so that it has a timeout and a known cost, and a crash or a
//! hang affects no other test.
//!
//! Invariant: every test runs exactly once, or is reported as skipped with the command that runs it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::costs::Costs;
use super::summary::{Details, Skip, TestTime};
use crate::debug::{self, Build, TestProgram};
use crate::process::{self, Ended};
use crate::{child, schedule};

const TEST_TIMEOUT: Duration = Duration::from_secs(300);

/// The tests that run only with `--long`, by the names that the summary prints.
const LONG_TESTS: &str = include_str!("../../long-tests.txt");

/// The seeds of the whole-node simulator. They cover every scenario that a seed can select; 28 to 31 use tiered storage.
const NODE_SEEDS: [u64; 19] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 28, 29, 30, 31, 32, 33, 34, 35, 42, 43];

/// One process that passes or fails.
pub(super) struct Test {
    name: String,
    program: PathBuf,
    /// The directory of its crate.
    dir: PathBuf,
    arguments: Vec<String>,
}

/// The tests that need only Rust. The others are added to the skips.
pub(super) fn plain_tests(root: &Path, build: &Build, details: &mut Details) -> Result<Vec<Test>> {
    let ignored = tool_tests(root, build)?;
    let reason = "needs other programs: runs in `cargo xtask e2e`";
    details
        .skips
        .extend(ignored.iter().map(|test| Skip { place: test.name.clone(), reason: reason.to_owned() }));
    let mut tests = list(root, build, &[])?;
    tests.retain(|test| ignored.iter().all(|other| other.name != test.name));
    Ok(tests)
}

/// Moves the long tests to the skips, unless they are wanted.
pub(super) fn select_long(tests: &mut Vec<Test>, are_wanted: bool, details: &mut Details) -> Result<()> {
    select(tests, LONG_TESTS, are_wanted, details)
}

fn select(tests: &mut Vec<Test>, long: &str, are_wanted: bool, details: &mut Details) -> Result<()> {
    for name in long.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let position = tests.iter().position(|test| test.name == name);
        let position = position.with_context(|| format!("xtask/long-tests.txt names no test: {name}"))?;
        if !are_wanted {
            let reason = "long: runs in `cargo xtask test --long` and in the soak".to_owned();
            details.skips.push(Skip { place: tests.remove(position).name, reason });
        }
    }
    Ok(())
}

/// The tests that are marked as ignored, because they need programs such as OpenSSL.
pub(super) fn tool_tests(root: &Path, build: &Build) -> Result<Vec<Test>> {
    list(root, build, &["--ignored"])
}

fn list(root: &Path, build: &Build, options: &[&str]) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for TestProgram { executable, dir, source } in &build.tests {
        let listed =
            process::output(Command::new(executable).args(["--list", "--format=terse"]).args(options))?;
        let source = source.strip_prefix(root).unwrap_or(source).display();
        tests.extend(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(|name| Test {
            name: format!("{source} {name}"),
            program: executable.clone(),
            dir: dir.clone(),
            arguments: ["--exact", name].iter().chain(options).map(|word| (*word).to_owned()).collect(),
        }));
    }
    Ok(tests)
}

/// The fixed runs of the whole-node simulator.
pub(super) fn node_seeds(root: &Path) -> Vec<Test> {
    let seeds = NODE_SEEDS.iter().map(|seed| format!("--seed {seed}"));
    // No seed selects this scenario. In the second run, a producer needs a new ID while the quorum is lost.
    let runs = seeds.chain([0, 3_010_001].map(|seed| format!("--seed {seed} --scenario no-quorum")));
    runs.map(|name| Test {
        program: debug::binary(root, "nodes"),
        dir: root.to_owned(),
        arguments: name.split(' ').map(str::to_owned).collect(),
        name,
    })
    .collect()
}

/// Runs all tests, also after a failure. `step` is the name under which their costs are recorded.
pub(super) fn run(step: &str, tests: &[Test], costs: &Costs, details: &mut Details) -> Result<()> {
    ensure!(!tests.is_empty(), "no test was found");
    let cost = |test: &Test| costs.of(&format!("{step} {}", test.name));
    let ended = schedule::run(tests, cost, |test| child::measure(|| test.passes()));
    let mut failed = Vec::new();
    for (test, (has_passed, cost)) in tests.iter().zip(ended) {
        details.tests.push(TestTime { name: test.name.clone(), elapsed: cost.elapsed, cpu: Some(cost.cpu) });
        if !has_passed {
            failed.push(test.name.as_str());
        }
    }
    ensure!(
        failed.is_empty(),
        "{} of {} tests failed:\n    {}",
        failed.len(),
        tests.len(),
        failed.join("\n    ")
    );
    Ok(())
}

impl Test {
    /// Runs the test in the directory that `cargo test` would use, and prints its output if it fails.
    fn passes(&self) -> bool {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.dir).env("CARGO_MANIFEST_DIR", &self.dir).args(&self.arguments);
        // Otherwise the output of a test that is killed at its timeout would be lost.
        command.env("RUST_TEST_NOCAPTURE", "1");
        let Ended { result, printed } = process::capture(&mut command, TEST_TIMEOUT);
        result.inspect_err(|error| println!("\nFAILED {}\n{printed}\n{error:#}\n", self.name)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_test_is_skipped_unless_it_is_wanted_and_must_exist() {
        let left = |long: &str, are_wanted: bool| {
            let test = |name: &str| Test {
                name: name.to_owned(),
                program: "true".into(),
                dir: ".".into(),
                arguments: Vec::new(),
            };
            let (mut tests, mut details) = (vec![test("short"), test("slow")], Details::default());
            select(&mut tests, long, are_wanted, &mut details)?;
            anyhow::Ok((
                tests.into_iter().map(|it| it.name).collect::<Vec<_>>().join(" "),
                details.skips.len(),
            ))
        };
        assert_eq!(left("# A reason.\nslow\n", false).unwrap(), ("short".to_owned(), 1));
        assert_eq!(left("slow\n", true).unwrap(), ("short slow".to_owned(), 0));
        assert!(left("renamed\n", true).unwrap_err().to_string().ends_with("no test: renamed"));
    }

    #[test]
    fn a_test_that_would_pass_on_a_second_try_fails_the_step() {
        let dir = tempfile::tempdir().unwrap();
        let test = |name: &str, script: &str| Test {
            name: name.to_owned(),
            program: "sh".into(),
            dir: dir.path().to_owned(),
            arguments: vec!["-c".to_owned(), script.to_owned()],
        };
        let tests = [test("flaky", "test -e tried || { : > tried; exit 1; }"), test("steady", "true")];
        let mut details = Details::default();
        let error = run("unit", &tests, &Costs::default(), &mut details).unwrap_err();
        assert_eq!(error.to_string(), "1 of 2 tests failed:\n    flaky");
        assert_eq!(details.tests.len(), 2);
    }
}
