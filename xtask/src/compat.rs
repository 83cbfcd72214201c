//! The black-box suites: every directory of compat/ that contains tests, run by pytest against the built server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{debug, process, programs, release, toolbox};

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
    /// The fixed subset that `cargo xtask e2e` has time for.
    Slice,
    /// Every test.
    Whole,
}

impl Suite {
    /// Every suite.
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

    /// Pytest, configured for the suite's target.
    pub(crate) fn pytest(&self, root: &Path, extent: Extent) -> Command {
        let mut command = pytest(root);
        if self.is_clustered {
            command.env("ZOOLOG_NODES", "3");
        }
        if extent == Extent::Slice {
            command.env("ZOOLOG_SLICE", "1");
        }
        command
    }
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

/// Whether the environment specifies the suites' target.
fn has_other_target() -> bool {
    ["ZOOLOG_BIN", "ZOOLOG_ZK", "ZOOLOG_KAFKA"].iter().any(|name| std::env::var_os(name).is_some())
}

/// Builds the release server for the suites, unless the environment specifies their target.
pub(crate) fn build_server_under_test(root: &Path) -> Result<()> {
    if has_other_target() {
        return Ok(());
    }
    // Build the guard too: it may enable features of dependencies, so building only the server would compile them again.
    release::build(root)?;
    use_server(root, &server(root))
}

/// Makes `binary` the server that the suites test.
pub(crate) fn use_server(root: &Path, binary: &Path) -> Result<()> {
    let copy = server_copy(root);
    let unfinished = copy.with_extension(std::process::id().to_string());
    copy.parent().map_or(Ok(()), fs::create_dir_all)?;
    // Renamed, because an earlier copy may be running.
    let copied = fs::copy(binary, &unfinished).and_then(|_| fs::rename(&unfinished, &copy));
    copied.with_context(|| format!("cannot copy the server to {}", copy.display()))
}

/// The copy of the server that the suites test. Some tests run other builds, which overwrite the original.
fn server_copy(root: &Path) -> PathBuf {
    toolbox::target(root).join("under-test").join("zoolog")
}

/// The Python interpreter of `venv`, run in compat/, with `ZOOLOG_BIN` set unless the environment already has it.
pub(crate) fn python(root: &Path, venv: &Path) -> Command {
    let mut command = Command::new(venv.join("bin").join("python"));
    // Through `cargo xtask`, a test would wait for any build that is running.
    command.current_dir(root.join("compat")).env("ZOOLOG_XTASK", debug::binary(root, "xtask"));
    command.env("PYTHONPATH", root.join("packaging").join("python"));
    if std::env::var_os("ZOOLOG_BIN").is_none() {
        command.env("ZOOLOG_BIN", server_copy(root));
    }
    command
}

/// Pytest in compat/.
pub(crate) fn pytest(root: &Path) -> Command {
    let mut command = python(root, &toolbox::venv(root));
    command.args(["-m", "pytest"]);
    command
}

/// Installs and builds everything that the complete suites in `dirs` need. Missing system packages are reported first.
pub(crate) fn prepare(root: &Path, dirs: &[&str]) -> Result<()> {
    programs::for_suites(root, dirs, Extent::Whole)?;
    toolbox::install_for_suites(root, dirs)?;
    build_server_under_test(root)
}

/// `cargo xtask compat`: runs one whole suite. `ZOOLOG_BIN` specifies another binary, `ZOOLOG_ZK` and `ZOOLOG_KAFKA` a running
/// server, and `ZOOLOG_NODES` how many nodes to start.
pub(crate) fn run(root: &Path, dir: &str, arguments: &[String]) -> Result<()> {
    if !root.join("compat").join(dir).is_dir() {
        bail!("compat/ has no suite `{dir}`; it has: {}", dirs(root)?.join(", "));
    }
    prepare(root, &[dir])?;
    process::run(pytest(root).arg(dir).args(arguments))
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
