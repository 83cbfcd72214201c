//! The deb and rpm packages: the same files, and the same script that creates the user.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{ARCHITECTURE, PackageContext, VERSION, copy, libraries, put};
use crate::process;

const CONFIGURATION: &str = "etc/zoolog/zoolog.properties";

pub(super) fn deb(packaging: &PackageContext) -> Result<PathBuf> {
    let tree = packaging.scratch.join("deb");
    fill(packaging, &tree, "vendor-completions")?;
    let architecture = process::output(Command::new("dpkg").arg("--print-architecture"))?.trim().to_owned();
    let mut needed = "";
    for (program, _) in packaging.programs() {
        if !libraries(program)?.is_empty() {
            needed = ", libc6, libgcc-s1";
        }
    }
    for (name, mode) in [("control", 0o644), ("postinst", 0o755), ("prerm", 0o755)] {
        let text = filled_in(packaging, &format!("deb/{name}"))?;
        let text = text.replace("@ARCHITECTURE@", &architecture).replace("@LIBRARIES@", needed);
        put(text.as_bytes(), &tree, &format!("DEBIAN/{name}"), mode)?;
    }
    put(format!("/{CONFIGURATION}\n").as_bytes(), &tree, "DEBIAN/conffiles", 0o644)?;
    let package = packaging.into.join(format!("zoolog_{VERSION}_{architecture}.deb"));
    process::output(
        Command::new("dpkg-deb")
            .args(["--root-owner-group", "-Zgzip", "-z6", "--build"])
            .arg(&tree)
            .arg(&package),
    )?;
    Ok(package)
}

pub(super) fn rpm(packaging: &PackageContext) -> Result<PathBuf> {
    let tree = packaging.scratch.join("rpm");
    fill(packaging, &tree, "site-functions")?;
    let spec =
        put(filled_in(packaging, "rpm/zoolog.spec")?.as_bytes(), &packaging.scratch, "zoolog.spec", 0o644)?;
    let name = format!("zoolog-{VERSION}-1.{ARCHITECTURE}.rpm");
    let mut build = Command::new("rpmbuild");
    for (key, path) in
        [("tree", &tree), ("_topdir", &packaging.scratch.join("rpmbuild")), ("_rpmdir", &packaging.into)]
    {
        build.arg("--define").arg(format!("{key} {}", path.display()));
    }
    process::run(build.args(["--define", &format!("_rpmfilename {name}"), "--quiet", "-bb"]).arg(spec))?;
    Ok(packaging.into.join(name))
}

fn filled_in(packaging: &PackageContext, name: &str) -> Result<String> {
    Ok(packaging
        .text(name)?
        .replace("@VERSION@", VERSION)
        .replace("@PREPARE@", packaging.text("system/prepare.sh")?.trim_end()))
}

/// Adds the files that both packages install. The directory for zsh completions differs between distributions.
fn fill(packaging: &PackageContext, tree: &Path, zsh_dir: &str) -> Result<()> {
    for (program, path) in packaging.programs() {
        copy(program, tree, path, 0o755)?;
    }
    copy(&packaging.root.join("LICENSE"), tree, "usr/share/doc/zoolog/copyright", 0o644)?;
    put(packaging.text("system/zoolog.properties")?.as_bytes(), tree, CONFIGURATION, 0o644)?;
    put(
        packaging.text("system/zoolog.service")?.as_bytes(),
        tree,
        "usr/lib/systemd/system/zoolog.service",
        0o644,
    )?;
    let generate = |reader: &str, path: &str| {
        let text = process::output(Command::new(&packaging.binary).args(["completions", reader]))?;
        put(text.as_bytes(), tree, &format!("usr/share/{path}"), 0o644)
    };
    generate("bash", "bash-completion/completions/zoolog")?;
    generate("fish", "fish/vendor_completions.d/zoolog.fish")?;
    generate("zsh", &format!("zsh/{zsh_dir}/_zoolog"))?;
    process::run(
        Command::new("gzip").args(["--best", "--no-name"]).arg(generate("man", "man/man1/zoolog.1")?),
    )
}
