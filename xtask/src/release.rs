//! The release build that the checks need: the server for the outside suites, and the program whose instructions the guard counts.
//!
//! Both come from one call of cargo, so that they share every crate below them and are linked side by side.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::process;

const ARGUMENTS: [&str; 7] = ["build", "--release", "--locked", "--package", "zoolog", "--package", "guard"];

/// Builds both.
pub(crate) fn build(root: &Path) -> Result<()> {
    process::run(Command::new("cargo").current_dir(root).args(ARGUMENTS))
}
