//! `cargo xtask test`: the steps, their order, and the final summary.
//!
//! A failed step does not stop later ones, so one run reports every problem. The black-box suites run in parallel, because they
//! mostly wait for timers and other processes. The last line has the form `N passed, N failed`, counted in steps.
//!
//! Invariant: every seed is fixed, so the same commit gives the same result. Random seeds and long-running checks are in `cargo
//! xtask soak`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::compat::{self, Ending, Extent, Suite};
use crate::{debug, guard, pool, process, programs, release, scripts, sim, tidy, toolbox, unit};

/// How many suites run at a time.
const SUITES_AT_A_TIME: usize = 5;

/// If this variable is set, a test of our own that passes only when it is rerun fails its step: a race in the server looks the same.
pub(crate) const STRICT_VARIABLE: &str = "ZOOLOG_FLAKY_FAILS";

/// A step before the suites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Format,
    Tidy,
    Scripts,
    Deny,
    Clippy,
    Unit,
    Nodes,
    Server,
    Guard,
}

/// The steps of one run: first the checks, then the suites in parallel.
struct Plan {
    checks: Vec<Check>,
    suites: Vec<Suite>,
}

/// How a step ended.
enum Outcome {
    Passed,
    /// These tests failed in the parallel run and passed in isolation.
    Flaky(Vec<String>),
    Failed(String),
}

/// A step's entry in the summary.
struct Entry {
    name: String,
    outcome: Outcome,
    took: Duration,
}

impl Check {
    /// Fast checks come first, so that simple mistakes are reported early.
    const ALL: [Check; 9] = [
        Check::Format,
        Check::Tidy,
        Check::Scripts,
        Check::Deny,
        Check::Clippy,
        Check::Unit,
        Check::Server,
        Check::Guard,
        Check::Nodes,
    ];

    /// The checks run in two parallel lanes, one after each build, so that no CPU is idle while a build or a test finishes.
    const fn is_in_first_lane(self) -> bool {
        !matches!(self, Check::Server | Check::Guard | Check::Nodes)
    }

    const fn name(self) -> &'static str {
        match self {
            Check::Format => "fmt",
            Check::Tidy => "tidy",
            Check::Scripts => "scripts",
            Check::Deny => "deny",
            Check::Clippy => "clippy",
            Check::Unit => "unit",
            Check::Nodes => "nodes",
            Check::Server => "server",
            Check::Guard => "guard",
        }
    }

    /// Runs the check, and prints a line before and after it.
    fn run(self, root: &Path) -> Entry {
        println!("\n==> {}", self.name());
        let begun = now();
        let outcome = Outcome::of(self.perform(root));
        let entry = Entry { name: self.name().to_owned(), outcome, took: begun.elapsed() };
        println!("<== {}", entry.line());
        entry
    }

    /// Returns the tests that failed at first and passed in isolation.
    fn perform(self, root: &Path) -> Result<Vec<String>> {
        let done = match self {
            Check::Unit => return unit::run(root),
            Check::Format => {
                process::run(Command::new("cargo").current_dir(root).args(["fmt", "--all", "--", "--check"]))
            }
            Check::Tidy => tidy::run(root),
            Check::Scripts => scripts::run(root),
            Check::Deny => deny(root, root),
            Check::Clippy => debug::lint(root),
            Check::Nodes => sim::slice(root),
            Check::Server => release::build(root),
            Check::Guard => guard::run(root, &guard::Arguments::default()),
        };
        done.map(|()| Vec::new())
    }
}

impl Plan {
    fn whole(root: &Path) -> Result<Plan> {
        Ok(Plan { checks: Check::ALL.to_vec(), suites: Suite::all(root)? })
    }

    /// Installs the system programs before anything is built, so that a missing one is reported at once.
    fn install_tools(&self, root: &Path) -> Result<()> {
        use programs::{CXX, JDK, MAVEN, NPM, OPENSSL, PYTHON, VALGRIND};
        let mut tools = Vec::new();
        for check in &self.checks {
            match check {
                Check::Scripts | Check::Deny => tools.push(PYTHON),
                Check::Unit => tools.extend([JDK, OPENSSL]),
                Check::Guard => tools.push(VALGRIND),
                _ => {}
            }
        }
        if !self.suites.is_empty() {
            tools.extend([CXX, JDK, MAVEN, NPM, OPENSSL, PYTHON]);
        }
        programs::require(&tools)?;
        self.suites.iter().try_for_each(|suite| programs::for_suite(root, &suite.dir))
    }

    fn names(&self) -> Vec<String> {
        let checks = self.checks.iter().map(|check| check.name().to_owned());
        checks.chain(self.suites.iter().map(Suite::name)).collect()
    }

    /// Keeps the steps that `only` lists, or all if it is empty. An unknown name is an error.
    fn only(mut self, only: &[String]) -> Result<Plan> {
        let names = self.names();
        if let Some(unknown) = only.iter().find(|name| !names.contains(name)) {
            bail!("there is no step `{unknown}`; the steps are: {}", names.join(", "));
        }
        if !only.is_empty() {
            self.checks.retain(|check| only.iter().any(|name| name == check.name()));
            self.suites.retain(|suite| only.contains(&suite.name()));
        }
        Ok(self)
    }
}

impl Outcome {
    /// Converts a list of flaky tests, or an error.
    fn of(result: Result<Vec<String>>) -> Self {
        Outcome::classify(result, std::env::var_os(STRICT_VARIABLE).is_some())
    }

    fn classify(result: Result<Vec<String>>, is_strict: bool) -> Self {
        match result {
            Ok(flaky) if is_strict && flaky.iter().any(|test| !compat::is_upstream(test)) => {
                Outcome::Failed(format!("flaky: {}", flaky.join(", ")))
            }
            Ok(flaky) if flaky.is_empty() => Outcome::Passed,
            Ok(flaky) => Outcome::Flaky(flaky),
            Err(error) => Outcome::Failed(format!("{error:#}")),
        }
    }
}

impl Entry {
    fn line(&self) -> String {
        let (name, seconds) = (&self.name, self.took.as_secs_f64());
        match &self.outcome {
            Outcome::Passed => format!("{name}: ok, {seconds:.1} s"),
            Outcome::Flaky(tests) => {
                format!("{name}: ok, {seconds:.1} s, but FLAKY: {}", tests.join(", "))
            }
            Outcome::Failed(reason) => format!("{name}: FAILED after {seconds:.1} s, {reason}"),
        }
    }
}

/// Runs the plan; an error if any step failed.
pub(crate) fn run(root: &Path, only: &[String]) -> Result<()> {
    let plan = Plan::whole(root)?.only(only)?;
    plan.install_tools(root)?;
    let lanes: [Vec<Check>; 2] =
        plan.checks.iter().copied().partition(|check| check.is_in_first_lane()).into();
    let mut account: Vec<Entry> = std::thread::scope(|scope| {
        // Downloads wait for the network. A failure is reported at once and retried before the suites begin.
        if !plan.suites.is_empty() {
            scope.spawn(|| toolbox::jars(root).inspect_err(|error| println!("{error:#}")));
        }
        let run = |lane: &Vec<Check>| lane.iter().map(|check| check.run(root)).collect::<Vec<_>>();
        pool::map(&lanes, lanes.len(), run).into_iter().flatten().collect()
    });
    if !plan.suites.is_empty() {
        account.extend(run_in_parallel(root, &plan.suites, Extent::Slice)?);
    }
    remember(root, &account)?;
    conclude(&account)
}

/// Runs every suite in full.
pub(crate) fn run_suites(root: &Path) -> Result<()> {
    let plan = Plan { checks: Vec::new(), suites: Suite::all(root)? };
    plan.install_tools(root)?;
    conclude(&run_in_parallel(root, &plan.suites, Extent::Whole)?)
}

/// Runs suites in parallel, and then reruns the failed tests in isolation.
fn run_in_parallel(root: &Path, suites: &[Suite], extent: Extent) -> Result<Vec<Entry>> {
    compat::build_server_under_test(root)?;
    toolbox::python(root)?;
    toolbox::jars(root)?;
    let logs = toolbox::target(root).join("suites");
    fs::create_dir_all(&logs).context("cannot create the directory for suite output")?;
    let log = |suite: &Suite| logs.join(format!("{}.txt", suite.name()));
    let ended = pool::map(suites, SUITES_AT_A_TIME, |suite| {
        let begun = now();
        let ending = suite.run_concurrently(root, extent, &log(suite));
        println!("\n==> {}\n{}", suite.name(), fs::read_to_string(log(suite)).unwrap_or_default());
        (ending, begun.elapsed())
    });
    let entries = suites.iter().zip(ended).map(|(suite, (ending, took))| {
        let begun = now();
        let outcome = match ending {
            Ok(Ending::Passed) => Outcome::Passed,
            Ok(Ending::Failed(error)) => {
                println!("\n==> {}: once more, alone", suite.name());
                Outcome::of(suite.run_again(root, extent, &log(suite), error))
            }
            Err(error) => Outcome::Failed(format!("{error:#}")),
        };
        Entry { name: suite.name(), outcome, took: took + begun.elapsed() }
    });
    Ok(entries.collect())
}

/// Prints the summary. Fails if a step failed.
fn conclude(account: &[Entry]) -> Result<()> {
    println!("\nsteps:");
    for entry in account {
        println!("  {}", entry.line());
    }
    let failed = account.iter().filter(|entry| matches!(entry.outcome, Outcome::Failed(_))).count();
    let flaky = account.iter().map(|entry| match &entry.outcome {
        Outcome::Flaky(tests) => tests.len(),
        _ => 0,
    });
    println!("\nflaky tests (passed only when rerun alone): {}", flaky.sum::<usize>());
    println!("{} passed, {failed} failed", account.len() - failed);
    if failed > 0 {
        bail!("{failed} of {} steps failed", account.len());
    }
    Ok(())
}

/// The file with each step's duration in its last run.
fn times(root: &Path) -> PathBuf {
    toolbox::target(root).join("test-times.txt")
}

/// The duration of each step in seconds, by name; empty before the first run.
fn remembered(root: &Path) -> BTreeMap<String, f64> {
    let text = fs::read_to_string(times(root)).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.filter_map(|(name, seconds)| Some((name.to_owned(), seconds.parse().ok()?))).collect()
}

fn remember(root: &Path, account: &[Entry]) -> Result<()> {
    let mut seconds = remembered(root);
    seconds.extend(account.iter().map(|entry| (entry.name.clone(), entry.took.as_secs_f64())));
    let text: String = seconds.iter().map(|(name, seconds)| format!("{name} {seconds:.1}\n")).collect();
    fs::write(times(root), text).context("cannot note how long the steps took")
}

/// Prints the names of the steps, with their durations in the last run.
pub(crate) fn list(root: &Path) -> Result<()> {
    let seconds = remembered(root);
    for name in Plan::whole(root)?.names() {
        match seconds.get(&name) {
            Some(seconds) => println!("{name:<24} {seconds:>7.1} s"),
            None => println!("{name}"),
        }
    }
    Ok(())
}

/// The wall clock of this tool; the server's own crates take time from `base`.
#[expect(clippy::disallowed_methods, reason = "a build tool that times its steps is not simulated")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Checks the dependencies of a workspace: licenses, bans and sources always; advisories only when their database can be fetched.
pub(crate) fn deny(root: &Path, workspace: &Path) -> Result<()> {
    let program = toolbox::cargo_deny(root)?;
    let deny = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.current_dir(workspace).args(["--workspace", "--locked"]).args(arguments);
        command
    };
    process::run(&mut deny(&["check", "--hide-inclusion-graph", "licenses", "bans", "sources"]))?;
    if process::succeeds(&mut deny(&["fetch", "db"])) {
        process::run(&mut deny(&["check", "--hide-inclusion-graph", "advisories"]))?;
    } else {
        println!("advisories: skipped, their database cannot be fetched from here");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(names: &[&str]) -> Result<Plan> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        Plan::whole(&crate::root()).expect("the plan").only(&names)
    }

    #[test]
    fn only_keeps_the_named_steps_in_the_order_of_the_plan() {
        let chosen = only(&["compat-kazoo", "clippy", "fmt"]).expect("all of them exist");
        assert_eq!(chosen.names(), ["fmt", "clippy", "compat-kazoo"]);
    }

    #[test]
    fn an_unknown_step_is_refused_with_the_list_of_steps() {
        let Err(error) = only(&["nothing"]) else { panic!("the step does not exist") };
        assert!(error.to_string().contains("the steps are: fmt, tidy"), "{error}");
    }

    #[test]
    fn in_the_soak_only_upstream_tests_may_be_flaky() {
        let fails = |test: &str, is_strict| {
            matches!(Outcome::classify(Ok(vec![test.to_owned()]), is_strict), Outcome::Failed(_))
        };
        assert!(fails("tests::ours", true));
        assert!(!fails("tests::ours", false) && !fails("ledger test_lock.py::test_theirs", true));
        assert!(!fails("groups/test_librdkafka_upstream.py::test_theirs", true));
    }

    #[test]
    fn the_summary_lists_flaky_tests() {
        let outcome = Outcome::Flaky(vec!["kazoo/test_a.py::test_b".to_owned()]);
        let entry = Entry { name: "compat-kazoo".to_owned(), outcome, took: Duration::from_secs(2) };
        assert_eq!(entry.line(), "compat-kazoo: ok, 2.0 s, but FLAKY: kazoo/test_a.py::test_b");
    }
}
