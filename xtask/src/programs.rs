//! System programs that the checks need. Those that need no privileges are unpacked into `target/compat`. The others are installed
//! with `apt-get` if the user is root, and are otherwise listed in one error.
//!
//! Invariant: a program that is on the PATH is used as it is, and nothing is installed that would start a service.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::compat::Extent;
use crate::{process, toolbox};

/// A program that is installed for the whole host.
#[derive(Clone, Copy)]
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
const NPM: Tool = Tool { probe: "command -v npm", packages: &["npm"] };
const CXX: Tool = Tool { probe: "command -v g++", packages: &["g++"] };
pub(crate) const PACKAGING: Tool = Tool {
    probe: "for tool in objcopy rpmbuild buildah busybox bash-static; do command -v $tool || exit 1; done",
    packages: &["binutils", "rpm", "buildah", "busybox-static", "bash-static", "ca-certificates"],
};
const CURL: Tool = Tool { probe: "command -v curl", packages: &["curl"] };
const STRACE: Tool = Tool { probe: "command -v strace", packages: &["strace"] };
const CHROMIUM: Tool = Tool {
    probe: "chromium --version || chromium-browser --version || google-chrome --version",
    packages: &["chromium", "fonts-dejavu-core"],
};

const UNSHARE: Tool = Tool { probe: "command -v unshare", packages: &["util-linux"] };
const DPKG: Tool =
    Tool { probe: "command -v dpkg-deb && command -v objcopy", packages: &["dpkg", "binutils"] };
const CONTAINERS: Tool = Tool { probe: "command -v umoci && command -v runc", packages: &["umoci", "runc"] };
const SHELLCHECK: Tool = Tool { probe: "command -v shellcheck", packages: &["shellcheck"] };
const KERBEROS: Tool = Tool {
    probe: "export PATH=$PATH:/usr/sbin; for tool in krb5kdc kadmin.local kinit krb5-config; do command -v $tool || exit 1; done",
    packages: &["krb5-kdc", "krb5-admin-server", "krb5-user", "libkrb5-dev", "libclang-dev"],
};
const PROMETHEUS: Tool = Tool { probe: "command -v prometheus", packages: &["prometheus"] };
const PSQL: Tool = Tool { probe: "psql --version", packages: &["postgresql-client"] };
const NGINX: Tool = Tool { probe: "command -v nginx", packages: &["nginx"] };

/// The packages of the tools that are not usable.
fn missing(tools: &[Tool]) -> Vec<&'static str> {
    let missing = tools.iter().filter(|tool| !process::succeeds(Command::new("sh").args(["-c", tool.probe])));
    let packages: BTreeSet<_> = missing.flat_map(|tool| tool.packages).copied().collect();
    packages.into_iter().collect()
}

/// Installs the missing tools. The error lists all of them, with the command that installs them.
pub(crate) fn require(tools: &[Tool]) -> Result<()> {
    let packages = missing(tools);
    if packages.is_empty() {
        return Ok(());
    }
    let names = packages.join(" ");
    let advice = format!(
        "system packages are missing; on Debian, install them with\n    sudo apt-get install {names}\n"
    );
    let is_root = process::output(Command::new("id").arg("-u"))?.trim() == "0";
    ensure!(is_root && runs("apt-get"), advice);
    println!("installing {names}");
    process::run(apt().arg("update"))
        .and_then(|()| {
            process::run(apt().args(["install", "--yes", "--no-install-recommends"]).args(&packages))
        })
        .context(advice)?;
    let unusable = missing(tools);
    ensure!(unusable.is_empty(), "installed, but too old or not on the PATH: {}", unusable.join(" "));
    Ok(())
}

/// Installs the missing programs that the suites in `dirs` need. `sql` is the suite in sql/tests.
pub(crate) fn for_suites(root: &Path, dirs: &[&str], extent: Extent) -> Result<()> {
    let mut tools = vec![PYTHON, JDK, MAVEN, OPENSSL];
    for dir in dirs {
        tools.extend(match *dir {
            "command-line" | "manual" | "members" => vec![UNSHARE],
            "connect" if extent == Extent::Whole => vec![CURL],
            "console" => [CHROMIUM, NPM]
                .into_iter()
                .chain(server(root, PROMETHEUS))
                .chain(server(root, NGINX))
                .collect(),
            "disks" => vec![STRACE, UNSHARE],
            "security" if extent == Extent::Whole => vec![CXX, NPM, KERBEROS, UNSHARE],
            "security" => vec![CXX, NPM, UNSHARE],
            "fixtures" => vec![DPKG, NPM],
            "groups" | "transactions" => vec![CXX, NPM],
            "schemas" | "tiered" => vec![NPM],
            "packages" if extent == Extent::Whole => vec![DPKG, UNSHARE, PACKAGING, CONTAINERS, IPROUTE],
            "packages" => vec![DPKG, UNSHARE],
            "service" => server(root, PROMETHEUS).into_iter().collect(),
            "sql" => [CHROMIUM, DPKG, PSQL, UNSHARE].into_iter().chain(server(root, PROMETHEUS)).collect(),
            _ => Vec::new(),
        });
    }
    tools.extend(dirs.contains(&"packages").then_some(SHELLCHECK));
    require(&tools)?;
    if dirs.contains(&"packages") || dirs.contains(&"security") {
        helm(root)?;
        actionlint(root)?;
    }
    if dirs.contains(&"fixtures") {
        go(root)?;
    }
    if dirs.contains(&"connect") && extent == Extent::Whole {
        postgresql(root)?;
    }
    if dirs.contains(&"tiered") && std::env::var("ZOOLOG_BUCKET").is_ok_and(|kind| kind == "s3") {
        seaweedfs(root)?;
    }
    Ok(())
}

fn runs(program: impl AsRef<Path>) -> bool {
    process::succeeds(Command::new(program.as_ref()).arg("--version"))
}

/// Unpacks the package of a server, because installing it would start a service. Returns the tool if that is not possible.
fn server(root: &Path, tool: Tool) -> Option<Tool> {
    let name = *missing(&[tool]).first()?;
    let dir = toolbox::directory(root).join(name);
    let is_unpacked = ["usr/bin", "usr/sbin"].iter().any(|bin| dir.join(bin).join(name).exists());
    (!is_unpacked && unpack(name, &dir).is_err()).then_some(tool)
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

/// Debian's Go is too old for the Kafka client of the example. Without Go and micromamba, the example's tests are skipped.
fn go(root: &Path) -> Result<()> {
    let prefix = toolbox::directory(root).join("go");
    let is_installed = prefix.join("bin/go").exists() || process::succeeds(Command::new("go").arg("version"));
    if is_installed || !runs("micromamba") {
        return Ok(());
    }
    conda_forge("go", &prefix).context("the suite `fixtures` needs Go; put it on the PATH")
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

/// The database of the Debezium example, which the tests start themselves. Installing Debian's package would start a service.
fn postgresql(root: &Path) -> Result<()> {
    let prefix = toolbox::directory(root).join("postgresql");
    let probe = "command -v initdb || ls /usr/lib/postgresql/*/bin/initdb";
    if prefix.join("bin/initdb").exists() || process::succeeds(Command::new("sh").args(["-c", probe])) {
        return Ok(());
    }
    conda_forge("postgresql", &prefix)
        .context("cannot install PostgreSQL; put `initdb` or `micromamba` on the PATH")
}

/// Installs `packages`, which are separated by spaces.
pub(crate) fn conda_forge(packages: &str, prefix: &Path) -> Result<()> {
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
