//! `cargo xtask sql`: every check of the workspace in sql/, which `cargo xtask test` never builds.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{compat, plan, process, toolbox};

/// The arguments of `cargo xtask sql`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Measure instead of checking, and write bench/results/sql.md
    #[arg(long)]
    measure: bool,
    /// Chooses the random data and the moments of the kills
    #[arg(long, default_value_t = 2181)]
    seed: u64,
    /// Arguments for pytest; with some, nothing else is checked
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pytest: Vec<String>,
}

/// Formatting, lints, dependency checks and unit tests; then the suite, against the server and the program.
pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let dir = root.join("sql");
    // Clippy compiles our crates, so that DataFusion is not checked in a pass of its own.
    let compile = |arguments: &[&str]| {
        let mut command = cargo(&dir);
        command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-Dwarnings");
        process::run(command.args(arguments).args(["--release", "--locked"]))
    };
    if !arguments.measure && arguments.pytest.is_empty() {
        process::run(cargo(&dir).args(["fmt", "--check"]))?;
        plan::deny(root, &dir)?;
        compile(&["test", "--lib"])?;
    }
    compile(&["build"])?;
    compat::build_server_under_test(root)?;
    toolbox::jars(root)?;
    let venv = environment(&dir)?;
    let mut python = compat::python(root, &venv);
    python
        .current_dir(dir.join("tests"))
        .env("PYTHONPATH", root.join("compat"))
        .env("ZOOLOG_SEED", arguments.seed.to_string());
    if arguments.measure {
        return process::run(python.arg("measure.py"));
    }
    let first = process::run(python.args(["-m", "pytest"]).args(&arguments.pytest));
    // An interrupted run has not reached every test, so only a complete one gets a second try.
    let has_failed_tests = first.as_ref().is_err_and(|error| {
        error.to_string().lines().next().is_some_and(|line| line.ends_with("exit status: 1"))
    });
    if !has_failed_tests || std::env::var_os(plan::STRICT_VARIABLE).is_some() {
        return first;
    }
    println!("\n==> sql: the failed tests once more");
    process::run(python.args(["--last-failed", "-n", "0"]))?;
    println!("FLAKY: the tests above passed only when rerun");
    Ok(())
}

/// `cargo xtask build`: builds `zoolog` and `zoolog-sql`, and puts them into one directory.
pub(crate) fn build_both(root: &Path) -> Result<()> {
    let build = ["build", "--release", "--locked"];
    process::run(Command::new("cargo").current_dir(root).args(build).args(["--package", "zoolog"]))?;
    process::run(cargo(&root.join("sql")).args(build))?;
    let server = compat::server(root);
    let program = server.with_file_name("zoolog-sql");
    // A running node must never start a partial copy.
    let partial = program.with_extension("partial");
    fs::copy(release_program(root), &partial)
        .and_then(|_| fs::rename(&partial, &program))
        .with_context(|| format!("cannot install {}", program.display()))?;
    println!("{}\n{}", server.display(), program.display());
    Ok(())
}

fn cargo(workspace: &Path) -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(workspace).env_remove("CARGO_TARGET_DIR");
    command
}

/// The path of the binary in a release build.
pub(crate) fn release_program(root: &Path) -> PathBuf {
    root.join("sql/target/release/zoolog-sql")
}

/// Creates a Python environment with the suite's packages, separate from that of `cargo xtask test`, and returns its directory.
fn environment(dir: &Path) -> Result<PathBuf> {
    let venv = dir.join("target").join("venv");
    if !venv.exists() {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
    }
    let install =
        ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r", "tests/requirements.txt"];
    process::run(Command::new(venv.join("bin").join("python")).current_dir(dir).args(install))?;
    Ok(venv)
}
