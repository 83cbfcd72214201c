//! Programs of Debian's that suites drive: Chromium for the console, and Prometheus for the metrics.
//!
//! Invariant: a program that is on the PATH is taken as it is, and nothing is installed that would start a service.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{process, toolbox};

/// Installs what the suite of a folder needs and the machine lacks.
pub(crate) fn for_suite(root: &Path, folder: &str) -> Result<()> {
    match folder {
        "console" => chromium(),
        "service" => prometheus(root),
        _ => Ok(()),
    }
}

fn runs(program: impl AsRef<Path>) -> bool {
    process::succeeds(Command::new(program.as_ref()).arg("--version"))
}

/// It needs many libraries, so that it is installed for the whole machine.
fn chromium() -> Result<()> {
    if ["chromium", "chromium-browser", "google-chrome"].into_iter().any(runs) {
        return Ok(());
    }
    println!("installing Chromium");
    let install = ["install", "--yes", "--no-install-recommends", "chromium", "fonts-dejavu-core"];
    process::run(apt().arg("update"))
        .and_then(|()| process::run(apt().args(install)))
        .context("the suite `console` needs Chromium; install it, as by `sudo apt-get install chromium`")
}

/// Its package is only unpacked: installing it would start a server.
fn prometheus(root: &Path) -> Result<()> {
    let folder = toolbox::folder(root).join("prometheus");
    if runs("prometheus") || runs(folder.join("usr/bin/prometheus")) {
        return Ok(());
    }
    println!("unpacking Prometheus");
    fs::create_dir_all(&folder).context("cannot create the directory for Prometheus")?;
    let download = || process::run(apt().current_dir(&folder).args(["download", "prometheus"]));
    download()
        .or_else(|_| process::run(apt().arg("update")).and_then(|()| download()))
        .context("the suite `service` needs Prometheus; put it on the PATH")?;
    for entry in fs::read_dir(&folder).context("cannot list the Prometheus directory")? {
        let package = entry.context("cannot list the Prometheus directory")?.path();
        if package.extension().is_some_and(|extension| extension == "deb") {
            process::run(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(&folder))?;
        }
    }
    Ok(())
}

fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive").arg("-qq");
    command
}
