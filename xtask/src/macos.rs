//! `cargo xtask macos`: type-checks the server for macOS on a Linux host.
//!
//! Linking would need Apple's SDK, so only the release workflow builds the binary.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{process, programs, toolbox};

const TARGET: &str = "aarch64-apple-darwin";
/// The compiler and the standard library must have the same version.
const RUST: &str = "1.96";

pub(crate) fn run(root: &Path) -> Result<()> {
    let prefix = toolbox::target(root).join("macos").join(RUST);
    let rustc = prefix.join("bin/rustc");
    if !rustc.exists() {
        let packages = ["rust", &format!("rust-std-{TARGET}")].map(|name| format!("{name}={RUST}"));
        programs::conda_forge(&packages.join(" "), &prefix)
            .context("cannot install Rust for macOS; put `micromamba` on the PATH")?;
    }
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root).env("RUSTC", rustc).env("CARGO_TARGET_DIR", prefix.with_file_name("build"));
    // A check needs no object files, so the C sources of the dependencies are not compiled.
    cargo.envs(["CC", "AR"].map(|tool| (format!("{tool}_{TARGET}"), "true")));
    process::run(cargo.args(["check", "--locked", "--package=zoolog", "--bin=zoolog", "--target", TARGET]))
}
