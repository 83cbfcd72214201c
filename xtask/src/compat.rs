//! The black-box suites: every directory of compat/ that contains tests, run by pytest against the built server.
//!
//! Invariant: a test that fails while suites run in parallel is rerun in isolation, and that result is final.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{process, programs, release, toolbox};

/// The suites that also run against a three-node cluster with a replication factor of three.
const CLUSTERED: [&str; 3] = ["kafka-python", "kazoo", "librdkafka"];

/// One suite and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    /// Its directory under compat/.
    pub(crate) dir: String,
    /// Whether it runs against a cluster instead of one node.
    pub(crate) is_clustered: bool,
}

/// How much of a suite runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The fixed subset that `cargo xtask test` has time for.
    Slice,
    /// Every test.
    Whole,
}

/// The outcome of a suite that ran in parallel with others.
pub(crate) enum Ending {
    Passed,
    /// It failed, and recorded which tests did.
    Failed(anyhow::Error),
}

impl Suite {
    /// Every suite, by name. Cluster suites come first, because long suites should start early in a parallel run.
    pub(crate) fn all(root: &Path) -> Result<Vec<Suite>> {
        let one = dirs(root)?.into_iter().map(|dir| Suite { dir, is_clustered: false });
        let clustered = CLUSTERED.map(|dir| Suite { dir: dir.to_owned(), is_clustered: true });
        Ok(clustered.into_iter().chain(one).collect())
    }

    /// The name of its step.
    pub(crate) fn name(&self) -> String {
        let kind = if self.is_clustered { "cluster" } else { "compat" };
        format!("{kind}-{}", self.dir)
    }

    /// Runs the suite in parallel with others, with its output in `log`; see [`Suite::run_again`].
    pub(crate) fn run_concurrently(&self, root: &Path, extent: Extent, log: &Path) -> Result<Ending> {
        let notes = notes(log);
        for old in [log, &notes] {
            if old.exists() {
                fs::remove_file(old).with_context(|| format!("cannot remove {}", old.display()))?;
            }
        }
        let mut command = self.command(root, extent)?;
        command.arg(&self.dir).env("ZOOLOG_FAILURES", &notes);
        Ok(match process::run_into(&mut command, log) {
            Ok(()) => Ending::Passed,
            Err(error) => Ending::Failed(error),
        })
    }

    /// Reruns the tests that failed in the parallel run, and returns their names if they pass. A failure of the suite without a
    /// failed test is final.
    pub(crate) fn run_again(
        &self,
        root: &Path,
        extent: Extent,
        log: &Path,
        error: anyhow::Error,
    ) -> Result<Vec<String>> {
        let notes = notes(log);
        let failed = fs::read_to_string(&notes).unwrap_or_default();
        let (listed, own): (Vec<&str>, Vec<&str>) =
            failed.lines().partition(|line| line.starts_with(LEDGER_PREFIX));
        if own.is_empty() {
            return Err(error);
        }
        let mut command = self.command(root, extent)?;
        command.args(&own).env("ZOOLOG_AGAIN", &notes);
        process::run(&mut command)?;
        // A test that only runs an upstream suite is represented by the upstream tests that failed.
        let own = own.into_iter().filter(|test| listed.is_empty() || !is_upstream(test));
        Ok(own.chain(listed.iter().copied()).map(str::to_owned).collect())
    }

    /// The pytest command, configured for the suite's target.
    fn command(&self, root: &Path, extent: Extent) -> Result<Command> {
        let mut command = pytest(root)?;
        if self.is_clustered {
            command.env("ZOOLOG_NODES", "3");
        }
        if extent == Extent::Slice {
            command.env("ZOOLOG_SLICE", "1");
        }
        Ok(command)
    }
}

/// In the list of failures, the prefix of a third-party suite's test that one of our tests ran.
const LEDGER_PREFIX: &str = "ledger ";

/// Whether a test belongs to another project's suite.
pub(crate) fn is_upstream(test: &str) -> bool {
    test.starts_with(LEDGER_PREFIX) || test.contains("_upstream.py")
}

/// The file in which a suite lists its failed tests.
fn notes(log: &Path) -> PathBuf {
    log.with_extension("failures")
}

/// The directories that contain tests, by name.
fn dirs(root: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(root.join("compat")).context("cannot list compat/")? {
        let path = entry.context("cannot list compat/")?.path();
        let has_tests = path.is_dir()
            && fs::read_dir(&path)
                .context("cannot list a suite")?
                .filter_map(Result::ok)
                .any(|file| file.file_name().to_string_lossy().starts_with("test_"));
        if let (true, Some(name)) = (has_tests, path.file_name()) {
            names.push(name.to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Builds the server as users run it.
pub(crate) fn build_server(root: &Path) -> Result<()> {
    process::run(Command::new("cargo").current_dir(root).args([
        "build",
        "--release",
        "--locked",
        "--package",
        "zoolog",
    ]))
}

/// Where `build_server` puts the binary.
pub(crate) fn server(root: &Path) -> PathBuf {
    toolbox::target(root).join("release").join("zoolog")
}

/// Builds the server, unless the environment specifies the suites' target.
pub(crate) fn build_server_under_test(root: &Path) -> Result<()> {
    let is_named = |name: &&str| std::env::var_os(name).is_some();
    if ["ZOOLOG_BIN", "ZOOLOG_ZK", "ZOOLOG_KAFKA"].iter().any(is_named) {
        return Ok(());
    }
    // Build the guard too: it may enable features of dependencies, so building only the server would compile them again.
    release::build(root)?;
    let server_copy_path = server_copy(root);
    let unfinished = server_copy_path.with_extension(std::process::id().to_string());
    server_copy_path.parent().map_or(Ok(()), fs::create_dir_all)?;
    // Renamed, because an earlier copy may be running.
    let copied = fs::copy(server(root), &unfinished).and_then(|_| fs::rename(&unfinished, &server_copy_path));
    copied.with_context(|| format!("cannot copy the server to {}", server_copy_path.display()))
}

/// The copy of the server that the suites test. Some tests run other builds, which overwrite [`server`].
fn server_copy(root: &Path) -> PathBuf {
    toolbox::target(root).join("faced").join("zoolog")
}

/// The Python interpreter of `venv`, run in compat/, with `ZOOLOG_BIN` set unless the environment already has it.
pub(crate) fn python(root: &Path, venv: &Path) -> Command {
    let mut command = Command::new(venv.join("bin").join("python"));
    command.current_dir(root.join("compat"));
    if std::env::var_os("ZOOLOG_BIN").is_none() {
        command.env("ZOOLOG_BIN", server_copy(root));
    }
    command
}

/// Pytest in compat/, with everything installed that the suites need.
fn pytest(root: &Path) -> Result<Command> {
    let venv = toolbox::python(root)?;
    toolbox::jars(root)?;
    let mut command = python(root, &venv);
    command.args(["-m", "pytest"]);
    Ok(command)
}

/// `cargo xtask compat`: runs one whole suite. `ZOOLOG_BIN` specifies another binary, `ZOOLOG_ZK` and `ZOOLOG_KAFKA` a running
/// server, and `ZOOLOG_NODES` how many nodes to start.
pub(crate) fn run(root: &Path, dir: &str, arguments: &[String]) -> Result<()> {
    if !root.join("compat").join(dir).is_dir() {
        bail!("compat/ has no suite `{dir}`; it has: {}", dirs(root)?.join(", "));
    }
    build_server_under_test(root)?;
    programs::for_suite(root, dir)?;
    process::run(pytest(root)?.arg(dir).args(arguments))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cluster_suite_also_runs_against_one_node() {
        let suites = Suite::all(&crate::root()).expect("the suites");
        for clustered in suites.iter().filter(|suite| suite.is_clustered) {
            let alone = Suite { is_clustered: false, ..clustered.clone() };
            assert!(suites.contains(&alone), "{clustered:?}");
        }
    }
}
