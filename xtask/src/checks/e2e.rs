//! `cargo xtask e2e`: the checks that need more than Rust: real clients, the browser, SQL, and the linters of scripts and
//! dependencies.
//!
//! The suites test the debug server of `cargo xtask test`, so nothing is built twice. They mostly wait for timers and other
//! processes, so the remaining compilation runs beside them, at the lowest priority.

use std::path::Path;
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::costs::Costs;
use super::summary::{Details, Step};
use super::{Arguments, deny, pytest, scripts, unit};
use crate::child::Cost;
use crate::compat::{self, Extent, Suite};
use crate::debug::{self, Build};
use crate::{process, programs, schedule, sql, toolbox};

const SCRIPTS: &str = "scripts";
const DENY: &str = "deny";
const TOOL_TESTS: &str = "tool-tests";
const CARGO_RUN: &str = "cargo-run";
const SQL_BUILD: &str = "sql-build";
const SQL: &str = "sql";

/// The least share of a CPU that a suite gets. Its average is often lower, but it starts clusters and JVMs in bursts, and the SQL
/// build uses the time between them.
const SUITE_SHARE_MIN: f64 = 0.6;

/// `cargo xtask e2e`.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let mut suites = Suite::all(root)?;
    let fixed = [SCRIPTS, DENY, TOOL_TESTS, CARGO_RUN, SQL_BUILD, SQL].map(str::to_owned);
    let names: Vec<String> = fixed.into_iter().chain(suites.iter().map(Suite::name)).collect();
    suites.retain(|suite| arguments.includes(&suite.name()));
    arguments.run(root, &names, |costs| {
        let step = |name, work: &dyn Fn(&mut Details) -> Result<()>| {
            arguments.includes(name).then(|| Step::run(name, work))
        };
        let dirs =
            suites.iter().map(|suite| suite.dir.as_str()).chain(arguments.includes(SQL).then_some(SQL));
        let dirs: Vec<&str> = dirs.collect();
        let mut build = Build::default();
        let mut steps = vec![Step::run("setup", |_| {
            programs::for_suites(root, &dirs, Extent::Slice)?;
            build = debug::build(root)?;
            compat::use_server(root, &debug::binary(root, "zoolog"))
        })];
        if steps[0].error.is_some() {
            return Ok(steps);
        }
        thread::scope(|scope| {
            let sql_build = scope.spawn(|| step(SQL_BUILD, &|_| sql::build_debug(root)?.deny_warnings()));
            steps.push(Step::run("downloads", |_| toolbox::install_for_suites(root, &dirs)));
            steps.extend(step(CARGO_RUN, &|_| check_cargo_run(root)));
            steps.extend(step(SCRIPTS, &|_| scripts::run(root)));
            steps.extend(step(DENY, &|details| {
                deny::run(root, root, details).and(deny::run(root, &root.join("sql"), details))
            }));
            steps.extend(step(TOOL_TESTS, &|details| {
                unit::run(TOOL_TESTS, &unit::tool_tests(root, &build)?, costs, details)
            }));
            steps.extend(run_suites(root, &suites, costs, Extent::Slice));
            steps.extend(sql_build.join().expect("a step does not panic"));
            steps.extend(step(SQL, &|details| check_sql(root, costs, details)));
        });
        Ok(steps)
    })
}

/// `cargo xtask compat` without a suite: every test of every suite, against the release build.
pub(crate) fn run_whole_suites(root: &Path) -> Result<()> {
    let suites = Suite::all(root)?;
    let dirs: Vec<&str> = suites.iter().map(|suite| suite.dir.as_str()).collect();
    compat::prepare(root, &dirs)?;
    Arguments::default().run(root, &[], |costs| Ok(run_suites(root, &suites, costs, Extent::Whole)))
}

fn run_suites(root: &Path, suites: &[Suite], costs: &Costs, extent: Extent) -> Vec<Step> {
    let run = |suite: &Suite| {
        Step::run(&suite.name(), |details| pytest::run(|| suite.pytest(root, extent), &suite.dir, details))
    };
    let cost = |suite: &Suite| {
        let Cost { elapsed, cpu } = costs.of(&suite.name());
        Cost { elapsed, cpu: cpu.max(elapsed.mul_f64(SUITE_SHARE_MIN)) }
    };
    schedule::run(suites, cost, run)
}

/// The formatting, the unit tests and the suite of the workspace in sql/.
fn check_sql(root: &Path, costs: &Costs, details: &mut Details) -> Result<()> {
    let format = process::run(Command::new("cargo").current_dir(root.join("sql")).args(["fmt", "--check"]));
    let tests = unit::plain_tests(root, &sql::build_debug(root)?, details)?;
    let unit = unit::run(SQL, &tests, costs, details);
    let suite = pytest::run(|| sql::debug_pytest(root), ".", details);
    format.and(unit).and(suite)
}

/// Checks that the README's `cargo run --release` selects the server. The suite `manual` runs the binary as the README does, and
/// `cargo xtask soak` makes the release build, which takes longer than all other builds together.
fn check_cargo_run(root: &Path) -> Result<()> {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root).args(["metadata", "--format-version=1", "--no-deps", "--locked"]);
    let metadata =
        serde_json::from_str(&process::output(&mut cargo)?).context("cannot parse cargo's metadata")?;
    let binaries = default_run(&metadata);
    ensure!(
        binaries == ["zoolog"],
        "`cargo run` must start zoolog, but the default members select {binaries:?}"
    );
    Ok(())
}

/// The `default-run` binaries of the default members. With several binaries, `cargo run` needs exactly one.
fn default_run(metadata: &Value) -> Vec<&str> {
    let list = |key: &str| metadata[key].as_array().into_iter().flatten();
    let is_default = |package: &&Value| list("workspace_default_members").any(|id| *id == package["id"]);
    list("packages").filter(is_default).filter_map(|package| package["default_run"].as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_run_chooses_among_the_default_members() {
        let metadata = serde_json::json!({
            "workspace_default_members": ["zoolog", "bench"],
            "packages": [
                {"id": "zoolog", "default_run": "zoolog"},
                {"id": "bench", "default_run": null},
                {"id": "sim", "default_run": "nodes"},
            ],
        });
        assert_eq!(default_run(&metadata), ["zoolog"]);
    }
}
