//! `cargo xtask sql`: every check of the workspace in sql/, which `cargo xtask test` never builds.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::{compat, process, toolbox};

/// The arguments of `cargo xtask sql`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Measure the release build instead of checking, and write bench/results/sql.md
    #[arg(long)]
    measure: bool,
    /// Chooses the random data and the moments of the kills
    #[arg(long, default_value_t = 2181)]
    seed: u64,
    /// Arguments for pytest; with some, nothing else is checked
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pytest: Vec<String>,
}

/// Formatting, lints, licences and unit tests; then the suite, against the server and the program.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let folder = root.join("sql");
    let cargo = |words: &[&str]| {
        process::run(Command::new("cargo").current_dir(&folder).env_remove("CARGO_TARGET_DIR").args(words))
    };
    if !arguments.measure && arguments.pytest.is_empty() {
        cargo(&["fmt", "--check"])?;
        cargo(&["clippy", "--locked", "--all-targets", "--", "-D", "warnings"])?;
        let deny =
            ["--workspace", "--locked", "check", "--hide-inclusion-graph", "licenses", "bans", "sources"];
        process::run(Command::new(toolbox::cargo_deny(root)?).current_dir(&folder).args(deny))?;
        cargo(&["test", "--locked", "--lib"])?;
    }
    cargo(&["build", "--locked", "--profile", if arguments.measure { "release" } else { "dev" }])?;
    compat::build_faced(root)?;
    toolbox::jars(root)?;
    let venv = environment(&folder)?;
    let mut python = compat::python(root, &venv);
    python
        .current_dir(folder.join("tests"))
        .env("PYTHONPATH", root.join("compat"))
        .env("ZOOLOG_SEED", arguments.seed.to_string());
    match arguments.measure {
        true => process::run(python.arg("measure.py").env("ZOOLOG_SQL_BIN", release_program(root))),
        false => process::run(python.args(["-m", "pytest"]).args(&arguments.pytest)),
    }
}

/// Where a release build puts the program.
pub(crate) fn release_program(root: &Path) -> PathBuf {
    root.join("sql/target/release/zoolog-sql")
}

/// A Python environment with the packages of the suite, apart from that of `cargo xtask test`; returns its folder.
fn environment(folder: &Path) -> Result<PathBuf> {
    let venv = folder.join("target").join("venv");
    if !venv.exists() {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
    }
    let install =
        ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r", "tests/requirements.txt"];
    process::run(Command::new(venv.join("bin").join("python")).current_dir(folder).args(install))?;
    Ok(venv)
}
