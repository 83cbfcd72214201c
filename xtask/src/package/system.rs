//! The deb and rpm packages: the same files, and the same script that creates the user.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{PROCESSOR, VERSION, Workshop, copy, libraries, put};
use crate::process;

const CONFIGURATION: &str = "etc/zoolog/zoolog.properties";

pub(super) fn deb(shop: &Workshop) -> Result<PathBuf> {
    let tree = shop.scratch.join("deb");
    fill(shop, &tree, "vendor-completions")?;
    let architecture = process::output(Command::new("dpkg").arg("--print-architecture"))?.trim().to_owned();
    let mut needed = "";
    for (program, _) in shop.programs() {
        if !libraries(program)?.is_empty() {
            needed = ", libc6, libgcc-s1";
        }
    }
    for (name, mode) in [("control", 0o644), ("postinst", 0o755), ("prerm", 0o755)] {
        let text = filled_in(shop, &format!("deb/{name}"))?;
        let text = text.replace("@ARCHITECTURE@", &architecture).replace("@LIBRARIES@", needed);
        put(text.as_bytes(), &tree, &format!("DEBIAN/{name}"), mode)?;
    }
    put(format!("/{CONFIGURATION}\n").as_bytes(), &tree, "DEBIAN/conffiles", 0o644)?;
    let package = shop.into.join(format!("zoolog_{VERSION}_{architecture}.deb"));
    process::output(
        Command::new("dpkg-deb")
            .args(["--root-owner-group", "-Zgzip", "-z6", "--build"])
            .arg(&tree)
            .arg(&package),
    )?;
    Ok(package)
}

pub(super) fn rpm(shop: &Workshop) -> Result<PathBuf> {
    let tree = shop.scratch.join("rpm");
    fill(shop, &tree, "site-functions")?;
    let spec = put(filled_in(shop, "rpm/zoolog.spec")?.as_bytes(), &shop.scratch, "zoolog.spec", 0o644)?;
    let name = format!("zoolog-{VERSION}-1.{PROCESSOR}.rpm");
    let mut build = Command::new("rpmbuild");
    for (key, path) in [("tree", &tree), ("_topdir", &shop.scratch.join("rpmbuild")), ("_rpmdir", &shop.into)]
    {
        build.arg("--define").arg(format!("{key} {}", path.display()));
    }
    process::run(build.args(["--define", &format!("_rpmfilename {name}"), "--quiet", "-bb"]).arg(spec))?;
    Ok(shop.into.join(name))
}

fn filled_in(shop: &Workshop, name: &str) -> Result<String> {
    Ok(shop
        .text(name)?
        .replace("@VERSION@", VERSION)
        .replace("@PREPARE@", shop.text("system/prepare.sh")?.trim_end()))
}

/// Adds the files that both packages install. The directory for zsh completions differs between distributions.
fn fill(shop: &Workshop, tree: &Path, zsh_folder: &str) -> Result<()> {
    for (program, path) in shop.programs() {
        copy(program, tree, path, 0o755)?;
    }
    copy(&shop.root.join("LICENSE"), tree, "usr/share/doc/zoolog/copyright", 0o644)?;
    put(shop.text("system/zoolog.properties")?.as_bytes(), tree, CONFIGURATION, 0o644)?;
    put(
        shop.text("system/zoolog.service")?.as_bytes(),
        tree,
        "usr/lib/systemd/system/zoolog.service",
        0o644,
    )?;
    let generate = |reader: &str, path: &str| {
        let text = process::output(Command::new(&shop.binary).args(["completions", reader]))?;
        put(text.as_bytes(), tree, &format!("usr/share/{path}"), 0o644)
    };
    generate("bash", "bash-completion/completions/zoolog")?;
    generate("fish", "fish/vendor_completions.d/zoolog.fish")?;
    generate("zsh", &format!("zsh/{zsh_folder}/_zoolog"))?;
    process::run(
        Command::new("gzip").args(["--best", "--no-name"]).arg(generate("man", "man/man1/zoolog.1")?),
    )
}
