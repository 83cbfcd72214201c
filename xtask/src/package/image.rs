//! The container image: the binary, a shell for health checks, and scripts under the names that compose files call.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{PackageContext, VERSION, copy, create_directory, libraries, on_path, put};
use crate::process;

/// Where the scripts of packaging/image/bin are installed.
const SCRIPTS_DIR: &str = "usr/lib/zoolog";

/// Scripts that replace Kafka's tools of the same name.
const KAFKA_TOOLS: [&str; 13] = [
    "kafka-acls",
    "kafka-broker-api-versions",
    "kafka-cluster",
    "kafka-configs",
    "kafka-console-consumer",
    "kafka-console-producer",
    "kafka-consumer-groups",
    "kafka-metadata-quorum",
    "kafka-server-start",
    "kafka-storage",
    "kafka-topics",
    "zookeeper-server-start",
    "zookeeper-shell",
];

/// Kafka's tools for which the script `unsupported` names the command to use instead.
const UNSUPPORTED_TOOLS: [&str; 11] = [
    "kafka-delegation-tokens",
    "kafka-delete-records",
    "kafka-features",
    "kafka-get-offsets",
    "kafka-leader-election",
    "kafka-log-dirs",
    "kafka-reassign-partitions",
    "kafka-run-class",
    "kafka-share-groups",
    "kafka-streams-groups",
    "kafka-transactions",
];

/// The other scripts, with the paths at which other images provide them. Each path gets a copy, because start scripts edit them.
const COPIES: [(&str, &[&str]); 8] = [
    (
        "run",
        &[
            "etc/kafka/docker/run",
            "etc/confluent/docker/run",
            "opt/bitnami/scripts/kafka/run.sh",
            "opt/bitnami/scripts/zookeeper/run.sh",
            "run.sh",
        ],
    ),
    ("launch", &["etc/confluent/docker/launch", "etc/kafka/docker/launch"]),
    (
        "no-op",
        &[
            "etc/confluent/docker/bash-config",
            "etc/confluent/docker/configure",
            "etc/confluent/docker/ensure",
            "etc/kafka/docker/bash-config",
            "etc/kafka/docker/configure",
            "opt/bitnami/scripts/kafka/setup.sh",
            "opt/bitnami/scripts/zookeeper/setup.sh",
        ],
    ),
    (
        "entrypoint",
        &[
            "__cacert_entrypoint.sh",
            "docker-entrypoint.sh",
            "entrypoint.sh",
            "opt/bitnami/scripts/kafka/entrypoint.sh",
            "opt/bitnami/scripts/zookeeper/entrypoint.sh",
        ],
    ),
    ("nc", &["usr/bin/nc"]),
    ("cub", &["usr/bin/cub", "usr/bin/ub"]),
    (
        "zkServer.sh",
        &[
            "usr/bin/zkServer.sh",
            "opt/bitnami/zookeeper/bin/zkServer.sh",
            "opt/bitnami/scripts/zookeeper/healthcheck.sh",
        ],
    ),
    ("zookeeper-shell", &["usr/bin/zkCli.sh", "opt/bitnami/zookeeper/bin/zkCli.sh"]),
];

/// Programs of the host, with their names in the image. BusyBox's own `env` and `timeout` would run its applets regardless of the
/// PATH, and so would its shell.
const HOST_PROGRAMS: [(&str, &str); 4] =
    [("busybox", "busybox"), ("bash-static", "bash"), ("env", "env"), ("timeout", "timeout")];

/// The Debian packages whose files the image contains, besides the C library.
pub(super) const DEBIAN_PACKAGES: [&str; 4] =
    ["busybox-static", "bash-static", "coreutils", "ca-certificates"];

/// Debian's public CAs. The host's own bundle may also contain private ones.
const PUBLIC_CAS: &str = "/usr/share/ca-certificates/mozilla";

pub(super) fn build(packaging: &PackageContext) -> Result<PathBuf> {
    let context = packaging.scratch.join("image");
    fill(packaging, &context.join("root"))?;
    put(packaging.text("image/Containerfile")?.as_bytes(), &context, "Containerfile", 0o644)?;
    // Use a private store that needs neither a daemon nor a special file system.
    let buildah = || {
        let mut buildah = Command::new("buildah");
        buildah.args(["--storage-driver", "vfs", "--root"]).arg(packaging.scratch.join("store"));
        buildah.arg("--runroot").arg(packaging.scratch.join("state"));
        buildah
    };
    process::output(
        buildah().args(["bud", "--quiet", "--isolation", "chroot", "--tag", "zoolog"]).arg(&context),
    )?;
    let package = packaging.into.join(format!("zoolog-{VERSION}-image.tar"));
    if package.exists() {
        fs::remove_file(&package).with_context(|| format!("cannot remove {}", package.display()))?;
    }
    let archive = format!("docker-archive:{}:zoolog:{VERSION}", package.display());
    process::run(buildah().args(["push", "--quiet", "zoolog", &archive]))?;
    process::output(buildah().args(["rmi", "--all"]))?;
    Ok(package)
}

fn fill(packaging: &PackageContext, tree: &Path) -> Result<()> {
    add_programs(packaging, tree)?;
    add_scripts(packaging, tree)?;
    add_applets(tree)?;
    put(b"root:x:0:0::/:/bin/sh\nzoolog:x:1000:1000::/:/bin/sh\n", tree, "etc/passwd", 0o644)?;
    put(b"root:x:0:\nzoolog:x:1000:\n", tree, "etc/group", 0o644)?;
    put(b"hosts: files dns\n", tree, "etc/nsswitch.conf", 0o644)?;
    copy(&packaging.root.join("LICENSE"), tree, "usr/share/doc/zoolog/copyright", 0o644)?;
    let bundle = ca_bundle(Path::new(PUBLIC_CAS))
        .with_context(|| format!("cannot read {PUBLIC_CAS}; on Debian: apt-get install ca-certificates"))?;
    put(bundle.as_bytes(), tree, "etc/ssl/certs/ca-certificates.crt", 0o644)?;
    for package in DEBIAN_PACKAGES.into_iter().chain(["libc6"]) {
        let notice = format!("usr/share/doc/{package}/copyright");
        let installed = Path::new("/").join(&notice);
        if installed.exists() {
            copy(&installed, tree, &notice, 0o644)?;
        }
    }
    // Testcontainers and start scripts put files into these.
    [
        "usr/sbin",
        "etc/kafka/secrets",
        "opt/kafka/config",
        "opt/bitnami/kafka/config",
        "opt/bitnami/zookeeper/conf",
    ]
    .iter()
    .try_for_each(|path| create_directory(tree, path))?;
    // These must be writable for any user that the container runs as.
    for (path, mode) in [("tmp", 0o1777), ("var/lib/kafka/data", 0o777)] {
        create_directory(tree, path)?;
        fs::set_permissions(tree.join(path), fs::Permissions::from_mode(mode))?;
    }
    Ok(())
}

fn add_programs(packaging: &PackageContext, tree: &Path) -> Result<()> {
    let mut programs: Vec<(PathBuf, String)> =
        packaging.programs().into_iter().map(|(program, path)| (program.into(), path.into())).collect();
    for (tool, name) in HOST_PROGRAMS {
        programs
            .push((on_path(tool).with_context(|| format!("{tool} is missing"))?, format!("usr/bin/{name}")));
    }
    for (program, path) in programs {
        copy(&program, tree, &path, 0o755)?;
        for library in libraries(&program)? {
            copy(Path::new(&library), tree, &library[1..], 0o755)?;
        }
    }
    link(tree, "bin", "usr/bin")?;
    link(tree, "usr/bin/sh", "bash")
}

fn add_scripts(packaging: &PackageContext, tree: &Path) -> Result<()> {
    let install = |name: &str, path: &str| {
        put(packaging.text(&format!("image/bin/{name}"))?.as_bytes(), tree, path, 0o755).map(drop)
    };
    for name in KAFKA_TOOLS.into_iter().chain(["common.sh", "unsupported"]) {
        install(name, &format!("{SCRIPTS_DIR}/{name}"))?;
    }
    let unsupported = UNSUPPORTED_TOOLS.map(|tool| (tool, "unsupported"));
    for (tool, script) in KAFKA_TOOLS.map(|tool| (tool, tool)).into_iter().chain(unsupported) {
        // Confluent's images have the tools without the extension.
        let paths = [
            format!("usr/bin/{tool}"),
            format!("opt/kafka/bin/{tool}.sh"),
            format!("opt/bitnami/kafka/bin/{tool}.sh"),
        ];
        paths.iter().try_for_each(|path| link(tree, path, &format!("/{SCRIPTS_DIR}/{script}")))?;
    }
    COPIES.iter().try_for_each(|(name, paths)| paths.iter().try_for_each(|path| install(name, path)))
}

/// Links the names that nothing else has taken to BusyBox.
fn add_applets(tree: &Path) -> Result<()> {
    let applets = process::output(Command::new(tree.join("usr/bin/busybox")).arg("--list"))?;
    let paths = applets.lines().map(|name| format!("usr/bin/{name}"));
    paths.filter(|path| !tree.join(path).exists()).try_for_each(|path| link(tree, &path, "busybox"))
}

fn link(tree: &Path, path: &str, target: &str) -> Result<()> {
    create_directory(tree, path.rsplit_once('/').map_or("", |(parent, _)| parent))?;
    symlink(target, tree.join(path)).with_context(|| format!("cannot make the link {path}"))
}

/// The certificates with which a node verifies S3 and OAuth servers.
fn ca_bundle(directory: &Path) -> std::io::Result<String> {
    let files = fs::read_dir(directory)?.map(|entry| fs::read_to_string(entry?.path()));
    let mut certificates = files.collect::<Result<Vec<_>, _>>()?;
    certificates.sort_unstable();
    Ok(certificates.join("\n"))
}
