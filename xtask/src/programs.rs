//! System programs that the tests need, installed from Debian or conda-forge packages if they are missing.
//!
//! Invariant: a program that is on the PATH is used as it is, and nothing is installed that would start a service.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{process, toolbox};

/// A program that is installed for the whole host.
pub(crate) struct Tool {
    /// A shell command that succeeds if the program is usable.
    probe: &'static str,
    packages: &'static [&'static str],
}

pub(crate) const PYTHON: Tool =
    Tool { probe: "python3 -c 'import ensurepip, tomllib, venv'", packages: &["python3", "python3-venv"] };
pub(crate) const JDK: Tool =
    Tool { probe: "command -v javac && command -v keytool", packages: &["default-jdk-headless"] };
pub(crate) const MAVEN: Tool = Tool { probe: "command -v mvn", packages: &["maven"] };
pub(crate) const IPROUTE: Tool = Tool { probe: "command -v ip", packages: &["iproute2"] };
pub(crate) const OPENSSL: Tool = Tool { probe: "command -v openssl", packages: &["openssl"] };
pub(crate) const VALGRIND: Tool = Tool { probe: "command -v valgrind", packages: &["valgrind"] };
/// For building librdkafka's own tests.
pub(crate) const NPM: Tool = Tool { probe: "command -v npm", packages: &["npm"] };
pub(crate) const CXX: Tool = Tool { probe: "command -v g++", packages: &["g++"] };
pub(crate) const PACKAGING: Tool = Tool {
    probe: "for tool in objcopy rpmbuild buildah busybox bash-static; do command -v $tool || exit 1; done",
    packages: &["binutils", "rpm", "buildah", "busybox-static", "bash-static", "ca-certificates"],
};
const STRACE: Tool = Tool { probe: "command -v strace", packages: &["strace"] };
const CHROMIUM: Tool = Tool {
    probe: "chromium --version || chromium-browser --version || google-chrome --version",
    packages: &["chromium", "fonts-dejavu-core"],
};

/// The packages of the tools that are not usable.
fn missing(tools: &[Tool]) -> Vec<&'static str> {
    let missing = tools.iter().filter(|tool| !process::succeeds(Command::new("sh").args(["-c", tool.probe])));
    let packages: BTreeSet<_> = missing.flat_map(|tool| tool.packages).copied().collect();
    packages.into_iter().collect()
}

/// Installs the missing tools. The error lists all of them.
pub(crate) fn require(tools: &[Tool]) -> Result<()> {
    let packages = missing(tools);
    if packages.is_empty() {
        return Ok(());
    }
    let names = packages.join(" ");
    println!("installing {names}");
    process::run(apt().arg("update"))
        .and_then(|()| {
            process::run(apt().args(["install", "--yes", "--no-install-recommends"]).args(&packages))
        })
        .with_context(|| {
            format!(
                "required tools are missing; install them, for example with `sudo apt-get install {names}`"
            )
        })?;
    let unusable = missing(tools);
    ensure!(unusable.is_empty(), "installed, but too old or not on the PATH: {}", unusable.join(" "));
    Ok(())
}

/// Installs the missing programs that a suite needs.
pub(crate) fn for_suite(root: &Path, dir: &str) -> Result<()> {
    match dir {
        "console" => prometheus(root).and_then(|()| require(&[CHROMIUM, NPM, OPENSSL])),
        "disks" => require(&[STRACE]),
        "packages" => helm(root).and_then(|()| actionlint(root)),
        "service" => prometheus(root),
        "tiered" if std::env::var("ZOOLOG_BUCKET").is_ok_and(|kind| kind == "s3") => seaweedfs(root),
        _ => Ok(()),
    }
}

fn runs(program: impl AsRef<Path>) -> bool {
    process::succeeds(Command::new(program.as_ref()).arg("--version"))
}

/// Its package is only unpacked: installing it would start a server.
fn prometheus(root: &Path) -> Result<()> {
    let dir = toolbox::directory(root).join("prometheus");
    if runs("prometheus") || runs(dir.join("usr/bin/prometheus")) {
        return Ok(());
    }
    unpack("prometheus", &dir).context("this suite needs Prometheus; put it on the PATH")
}

/// A Kubernetes cluster with a container runtime, and the tools that build the image.
pub(crate) fn kubernetes(root: &Path) -> Result<()> {
    require(&[
        OPENSSL,
        Tool { probe: "command -v buildah && command -v runc", packages: &["buildah", "runc"] },
        Tool { probe: "command -v busybox && ! ldd $(command -v busybox)", packages: &["busybox-static"] },
        Tool { probe: "command -v bash-static", packages: &["bash-static"] },
        Tool { probe: "command -v ip && command -v nft", packages: &["iproute2", "nftables"] },
        Tool { probe: "test -x /usr/lib/cni/bridge", packages: &["containernetworking-plugins"] },
    ])?;
    let [containerd, prefix] = ["containerd", "kubernetes"].map(|name| toolbox::directory(root).join(name));
    if !runs(containerd.join("usr/bin/containerd")) {
        unpack("containerd", &containerd)?;
    }
    if prefix.join("bin/kubelet").exists() {
        return Ok(());
    }
    conda_forge("kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd coredns", &prefix)
        .context("cannot install Kubernetes; put `micromamba` on the PATH")
}

/// Extracts a Debian package into a directory, without installing its service.
fn unpack(name: &str, dir: &Path) -> Result<()> {
    println!("unpacking {name}");
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let download = || process::run(apt().current_dir(dir).args(["download", name]));
    download().or_else(|_| process::run(apt().arg("update")).and_then(|()| download()))?;
    let cannot_list = || format!("cannot list {}", dir.display());
    for entry in fs::read_dir(dir).with_context(cannot_list)? {
        let package = entry.with_context(cannot_list)?.path();
        if package.extension().is_some_and(|extension| extension == "deb") {
            process::run(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(dir))?;
        }
    }
    Ok(())
}

/// Debian has no Helm package. Without Helm and micromamba, the chart's tests are skipped.
fn helm(root: &Path) -> Result<()> {
    let prefix = toolbox::directory(root).join("helm");
    let is_installed =
        prefix.join("bin/helm").exists() || process::succeeds(Command::new("helm").arg("version"));
    if is_installed || !runs("micromamba") {
        return Ok(());
    }
    conda_forge("kubernetes-helm", &prefix).context("the suite `packages` needs Helm; put it on the PATH")
}

/// Without actionlint and micromamba, the test of the workflow files is skipped.
fn actionlint(root: &Path) -> Result<()> {
    let prefix = toolbox::directory(root).join("actionlint");
    if prefix.join("bin/actionlint").exists() || runs("actionlint") || !runs("micromamba") {
        return Ok(());
    }
    conda_forge("actionlint", &prefix).context("the suite `packages` needs actionlint; put it on the PATH")
}

/// The S3 server, which the tests start themselves.
pub(crate) fn seaweedfs(root: &Path) -> Result<()> {
    let prefix = toolbox::directory(root).join("seaweedfs");
    if prefix.join("bin/weed").exists() || process::succeeds(Command::new("weed").arg("version")) {
        return Ok(());
    }
    conda_forge("seaweedfs=4.18", &prefix)
        .context("cannot install SeaweedFS; put `weed` or `micromamba` on the PATH")
}

/// Installs `packages`, which are separated by spaces.
fn conda_forge(packages: &str, prefix: &Path) -> Result<()> {
    println!("installing {packages}");
    let arguments = ["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"];
    process::run(Command::new("micromamba").args(arguments).arg(prefix).args(packages.split(' ')))
}

fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive").arg("-qq");
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_package_of_an_unusable_tool_is_listed_once() {
        let tool = |probe, packages| Tool { probe, packages };
        assert_eq!(
            missing(&[tool("true", &["a"]), tool("false", &["c", "b"]), tool("false", &["b"])]),
            ["b", "c"]
        );
    }
}
