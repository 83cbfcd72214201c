//! `cargo xtask upgrade`: builds each released commit, compares its results for ordinary commands with this checkout's, and upgrades
//! three nodes from it under load.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{compat, process, toolbox};

/// The released commits, oldest first. compat/released/releases.py names them too.
const RELEASES: [&str; 4] = ["d80a6cd", "eda726c", "1a9473b6", "94253cb1"];

/// Runs the upgrade tests; `arguments` are for pytest.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<()> {
    let releases = toolbox::target(root).join("releases");
    for commit in RELEASES {
        build(root, &releases, commit).with_context(|| format!("cannot build the release {commit}"))?;
    }
    compat::build_server_under_test(root)?;
    let mut pytest = compat::python(root, &toolbox::python(root)?);
    pytest.env("ZOOLOG_RELEASES", &releases).args([
        "-m",
        "pytest",
        "released/test_programs.py",
        "released/test_upgrade.py",
        "released/test_level3.py",
        "released/test_level4.py",
        "released/test_new_hosts.py",
        "clickhouse/test_upgrade.py",
        "tiered/test_cluster.py::test_tiering_is_rejected_until_the_upgrade_ends",
        "tiered/test_released.py",
        "links/test_deleted_keys.py::test_keys_are_removed_when_the_last_node_of_a_release_is_upgraded",
        "links/test_following.py::test_a_link_waits_for_its_own_upgrade_and_follows_through_that_of_the_source",
        "links/test_rights.py::test_a_fence_of_the_previous_release_is_removed_except_for_the_rules_that_the_operator_keeps",
        "links/test_way_back.py::test_a_source_that_would_abort_written_back_transactions_must_be_upgraded",
    ]);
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
    fn the_upgrade_tests_cover_every_release() {
        let listed = fs::read_to_string(crate::root().join("compat/released/releases.py")).unwrap();
        assert_eq!(listed.matches(": Release(").count(), RELEASES.len());
        for (number, commit) in (1..).zip(RELEASES) {
            assert!(listed.contains(&format!("\"{commit}\": Release({number},")), "{commit}");
        }
    }
}
