//! `cargo xtask upgrade`: builds the previous release, compares its results for ordinary commands with this checkout's, and upgrades
//! three nodes from it under load.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{compat, process, toolbox};

/// The previous release. compat/released/releases.py names it too.
pub(crate) const PREVIOUS: &str = "b0c6917f";
/// The release before it, which the tests expect to be refused.
const REFUSED: &str = "94253cb1";

/// Runs the upgrade tests; `arguments` are for pytest.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<()> {
    let releases = toolbox::target(root).join("releases");
    for commit in [PREVIOUS, REFUSED] {
        build(root, &releases, commit).with_context(|| format!("cannot build the release {commit}"))?;
    }
    compat::build_server_under_test(root)?;
    let mut pytest = compat::python(root, &toolbox::python(root)?);
    pytest.env("ZOOLOG_RELEASES", &releases).args(["-m", "pytest", "released", "links/test_rights.py::test_an_unrecorded_fence_is_removed_except_for_the_rules_that_the_operator_keeps"]);
    process::run(pytest.args(arguments))
}

/// Builds a commit as `releases/COMMIT`, unless that file exists.
pub(crate) fn build(root: &Path, releases: &Path, commit: &str) -> Result<()> {
    let binary = releases.join(commit);
    if binary.exists() {
        return Ok(());
    }
    let work = releases.join(format!("{commit}.build"));
    let archive = work.join("source.tar");
    fs::create_dir_all(&work).with_context(|| format!("cannot create {}", work.display()))?;
    process::run(
        Command::new("git").current_dir(root).args(["archive", "--output"]).arg(&archive).arg(commit),
    )
    .context("the commit must be in this clone; run `git fetch --unshallow` if the clone is shallow")?;
    process::run(Command::new("tar").current_dir(&work).arg("-xf").arg(&archive))?;
    let target = work.join("target");
    let mut cargo = Command::new("cargo");
    cargo.current_dir(&work).env("CARGO_TARGET_DIR", &target);
    process::run(cargo.args(["build", "--release", "--locked", "--package", "zoolog"]))?;
    fs::rename(target.join("release").join("zoolog"), &binary).context("cannot move the binary")?;
    fs::remove_dir_all(&work).with_context(|| format!("cannot remove {}", work.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tests_use_the_releases_that_are_built() {
        let listed = fs::read_to_string(crate::root().join("compat/released/releases.py")).unwrap();
        assert!(listed.contains(&format!("PREVIOUS, REFUSED = \"{PREVIOUS}\", \"{REFUSED}\"")));
    }
}
