//! Tools that the checks need and that a fresh machine lacks: Python packages, cargo-deny and Apache's jars.
//!
//! Everything is installed in `target/compat` of the checkout. A stamp file records the input of each installation, so a changed
//! requirements file or pom triggers a reinstall and an unchanged one costs nothing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{process, programs};

/// The directory of the third-party tools.
pub(crate) fn directory(root: &Path) -> PathBuf {
    root.join("target").join("compat")
}

/// Where cargo builds.
pub(crate) fn target(root: &Path) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}

/// The jar sets that the suites use. Each is a profile of compat/apache/pom.xml and a subdirectory of `jars/`.
pub(crate) const JAR_SETS: [&str; 6] =
    ["zookeeper-3.9.5", "curator-5.9.0", "kafka-4.3.1", "kafka-3.9.1", "streams-4.3.1", "pgjdbc-42.7.15"];

/// Installs the Python packages and the jars that the suites in `dirs` need.
pub(crate) fn install_for_suites(root: &Path, dirs: &[&str]) -> Result<()> {
    python(root)?;
    if dirs.contains(&"sql") {
        install_requirements(root, "sql/tests/requirements.txt", "installed-sql.txt")?;
    }
    if dirs.is_empty() { Ok(()) } else { jars(root) }
}

/// The directory of the Python virtual environment.
pub(crate) fn venv(root: &Path) -> PathBuf {
    directory(root).join("venv")
}

/// Creates the Python virtual environment with the packages of compat/requirements.txt, and returns its directory.
pub(crate) fn python(root: &Path) -> Result<PathBuf> {
    if !venv(root).join("installed.txt").exists() {
        programs::require(&[programs::PYTHON])?;
        process::run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(venv(root)))?;
    }
    install_requirements(root, "compat/requirements.txt", "installed.txt")?;
    Ok(venv(root))
}

fn install_requirements(root: &Path, requirements: &str, stamp: &str) -> Result<()> {
    let wanted =
        fs::read_to_string(root.join(requirements)).with_context(|| format!("cannot read {requirements}"))?;
    let stamp = venv(root).join(stamp);
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    println!("installing the Python packages of {requirements}");
    process::run(
        Command::new(venv(root).join("bin").join("python"))
            .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "-r"])
            .arg(root.join(requirements)),
    )?;
    fs::write(&stamp, wanted).context("cannot write the stamp of the Python environment")
}

/// Copies the jars of every set of the suites with Maven.
pub(crate) fn jars(root: &Path) -> Result<()> {
    let pom = root.join("compat").join("apache").join("pom.xml");
    copy_jars(&pom, &JAR_SETS, &directory(root).join("jars"))
}

/// Copies the jars of each of a pom's profiles `sets` into its own directory under `into`.
pub(crate) fn copy_jars(pom: &Path, sets: &[&str], into: &Path) -> Result<()> {
    let wanted = fs::read_to_string(pom).with_context(|| format!("cannot read {}", pom.display()))?;
    for set in sets {
        let target = into.join(set);
        let stamp = target.join("installed.xml");
        if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
            continue;
        }
        programs::require(&[programs::JDK, programs::MAVEN])?;
        println!("copying the jars of {set}");
        if target.exists() {
            fs::remove_dir_all(&target).context("cannot remove the old jars")?;
        }
        process::run(
            Command::new("mvn")
                .args(["-q", "-B", "-f"])
                .arg(pom)
                .args(["-P", set, "dependency:copy-dependencies"])
                .arg(format!("-DoutputDirectory={}", target.display())),
        )?;
        fs::write(&stamp, &wanted).with_context(|| format!("cannot write the stamp of {set}"))?;
    }
    Ok(())
}

/// A cargo-deny: the one on the PATH, else the one from the Python environment, else one built from source.
pub(crate) fn cargo_deny(root: &Path) -> Result<PathBuf> {
    let on_path = PathBuf::from("cargo-deny");
    if process::succeeds(Command::new(&on_path).arg("--version")) {
        return Ok(on_path);
    }
    if let Ok(venv) = python(root) {
        let wheel = venv.join("bin").join("cargo-deny");
        if process::succeeds(Command::new(&wheel).arg("--version")) {
            return Ok(wheel);
        }
    }
    let built = directory(root).join("cargo-deny");
    let program = built.join("bin").join("cargo-deny");
    if !process::succeeds(Command::new(&program).arg("--version")) {
        println!("building cargo-deny from source");
        process::run(
            Command::new("cargo").args(["install", "--locked", "cargo-deny", "--root"]).arg(&built),
        )?;
    }
    Ok(program)
}
