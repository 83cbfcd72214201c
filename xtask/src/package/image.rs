//! The container image: the binary, a shell for health checks, and scripts under the names that compose files call.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{PackageContext, VERSION, copy, create_directory, libraries, on_path, put};
use crate::process;

/// The scripts of packaging/image/bin, with the paths at which other images provide them.
const SCRIPTS: [(&str, &[&str]); 8] = [
    ("run", &["etc/kafka/docker/run", "etc/confluent/docker/run"]),
    ("kafka-topics", &["usr/bin/kafka-topics", "opt/kafka/bin/kafka-topics.sh"]),
    (
        "kafka-broker-api-versions",
        &["usr/bin/kafka-broker-api-versions", "opt/kafka/bin/kafka-broker-api-versions.sh"],
    ),
    ("kafka-cluster", &["usr/bin/kafka-cluster", "opt/kafka/bin/kafka-cluster.sh"]),
    ("nc", &["bin/nc"]),
    ("cub", &["usr/bin/cub"]),
    ("zkServer.sh", &["usr/bin/zkServer.sh"]),
    ("zookeeper-shell", &["usr/bin/zookeeper-shell", "usr/bin/zkCli.sh"]),
];

/// The Debian packages whose files the image contains.
pub(super) const DEBIAN_PACKAGES: [&str; 3] = ["busybox-static", "bash-static", "ca-certificates"];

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
    let tool = |name: &str| on_path(name).with_context(|| format!("{name} is missing"));
    let (busybox, bash) = (tool("busybox")?, tool("bash-static")?);
    let shells = [(busybox.as_path(), "bin/busybox"), (bash.as_path(), "bin/bash")];
    for (program, path) in packaging.programs().into_iter().chain(shells) {
        copy(program, tree, path, 0o755)?;
        for library in libraries(program)? {
            copy(Path::new(&library), tree, &library[1..], 0o755)?;
        }
    }
    let applets = process::output(Command::new(&busybox).arg("--list"))?;
    let applets = applets.lines().filter(|name| !["busybox", "sh", "nc"].contains(name));
    let applets = applets.map(|name| (format!("bin/{name}"), "/bin/busybox"));
    // BusyBox's shell would run its built-in nc regardless of the PATH.
    let others = [("bin/sh".to_owned(), "/bin/bash"), ("usr/bin/env".to_owned(), "/bin/busybox")];
    for (link, to) in applets.chain(others) {
        symlink(to, tree.join(&link)).with_context(|| format!("cannot make the link {link}"))?;
    }
    for (name, paths) in SCRIPTS {
        let script = packaging.text(&format!("image/bin/{name}"))?;
        paths.iter().try_for_each(|path| put(script.as_bytes(), tree, path, 0o755).map(drop))?;
    }
    put(b"root:x:0:0::/:/bin/sh\nzoolog:x:1000:1000::/:/bin/sh\n", tree, "etc/passwd", 0o644)?;
    put(b"root:x:0:\nzoolog:x:1000:\n", tree, "etc/group", 0o644)?;
    put(b"hosts: files dns\n", tree, "etc/nsswitch.conf", 0o644)?;
    copy(&packaging.root.join("LICENSE"), tree, "usr/share/doc/zoolog/copyright", 0o644)?;
    let bundle = ca_bundle(Path::new(PUBLIC_CAS))
        .with_context(|| format!("cannot read {PUBLIC_CAS}; on Debian: apt-get install ca-certificates"))?;
    put(bundle.as_bytes(), tree, "etc/ssl/certs/ca-certificates.crt", 0o644)?;
    for package in DEBIAN_PACKAGES {
        let notice = format!("usr/share/doc/{package}/copyright");
        let installed = Path::new("/").join(&notice);
        if installed.exists() {
            copy(&installed, tree, &notice, 0o644)?;
        }
    }
    // These must be writable for any user that the container runs as.
    for (path, mode) in [("tmp", 0o1777), ("var/lib/kafka/data", 0o777)] {
        create_directory(tree, path)?;
        fs::set_permissions(tree.join(path), fs::Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// The certificates with which a node verifies S3 and OAuth servers.
fn ca_bundle(directory: &Path) -> std::io::Result<String> {
    let files = fs::read_dir(directory)?.map(|entry| fs::read_to_string(entry?.path()));
    let mut certificates = files.collect::<Result<Vec<_>, _>>()?;
    certificates.sort_unstable();
    Ok(certificates.join("\n"))
}
