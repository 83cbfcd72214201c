//! `cargo xtask model`: the exhaustive model check of the consensus core, built with the `sim` profile.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::process;

/// Runs the checker. Fails if an invariant is violated, a search is incomplete, or an injected bug is not detected.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<()> {
    let mut command = Command::new("cargo");
    command.current_dir(root).args(["run", "--quiet", "--profile", "sim", "--locked"]);
    command.args(["--package", "quorum-sim", "--bin", "model", "--"]).args(arguments);
    process::run(&mut command)
}
