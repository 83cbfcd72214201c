//! The wheel, the npm package and the Maven artifact: the binary, and a test fixture that starts it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{ARCHITECTURE, PackageContext, VERSION, copy, libraries, put};
use crate::process::{self, Ended};

/// The file name of the npm package. npm's own choice would be that of the Helm chart.
pub(super) fn npm_name(architecture: &str) -> String {
    format!("zoolog-npm-{VERSION}-{architecture}.tgz")
}

pub(super) fn jar_name(architecture: &str) -> String {
    format!("zoolog-junit-{VERSION}-{architecture}.jar")
}

/// The file name of a wheel with a static binary, which runs with any C library.
pub(super) fn static_wheel_name(distribution: &str, architecture: &str) -> String {
    wheel_name(distribution, &static_platforms(architecture))
}

fn static_platforms(architecture: &str) -> Vec<String> {
    ["manylinux_2_17", "musllinux_1_1"].map(|system| format!("{system}_{architecture}")).into()
}

fn wheel_name(distribution: &str, platforms: &[String]) -> String {
    format!("{distribution}-{VERSION}-py3-none-{}.whl", platforms.join("."))
}

/// Builds the wheel `zoolog`, and `zoolog-sql` for its extra. Both binaries are scripts, so they are installed side by side.
pub(super) fn wheels(packaging: &PackageContext, compress: bool) -> Result<PathBuf> {
    if let Some(sql) = &packaging.sql {
        let tree = packaging.scratch.join("sql-wheel");
        println!("{}", wheel(packaging, &tree, "zoolog_sql", sql, compress)?.display());
    }
    let tree = packaging.scratch.join("wheel");
    for name in ["__init__.py", "_server.py", "pytest_plugin.py", "py.typed"] {
        let path = format!("zoolog/{name}");
        put(packaging.text(&format!("python/{path}"))?.as_bytes(), &tree, &path, 0o644)?;
    }
    let entry_points = format!("zoolog-{VERSION}.dist-info/entry_points.txt");
    put(b"[pytest11]\nzoolog = zoolog.pytest_plugin\n", &tree, &entry_points, 0o644)?;
    wheel(packaging, &tree, "zoolog", &packaging.binary, compress)
}

/// Adds the binary and the metadata to `tree`, and archives it.
fn wheel(
    packaging: &PackageContext,
    tree: &Path,
    distribution: &str,
    binary: &Path,
    compress: bool,
) -> Result<PathBuf> {
    let script = distribution.replace('_', "-");
    copy(binary, tree, &format!("{distribution}-{VERSION}.data/scripts/{script}"), 0o755)?;
    let is_static = libraries(binary)?.is_empty();
    let platforms =
        if is_static { static_platforms(ARCHITECTURE) } else { vec![format!("linux_{ARCHITECTURE}")] };
    let tags = platforms.iter().map(|platform| format!("Tag: py3-none-{platform}")).collect::<Vec<_>>();
    let format =
        format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\n{}\n", tags.join("\n"));
    let metadata = packaging.text(&format!("python/{distribution}.metadata"))?.replace("@VERSION@", VERSION);
    let info = format!("{distribution}-{VERSION}.dist-info");
    put(format.as_bytes(), tree, &format!("{info}/WHEEL"), 0o644)?;
    put(metadata.as_bytes(), tree, &format!("{info}/METADATA"), 0o644)?;
    copy(&packaging.root.join("LICENSE"), tree, &format!("{info}/LICENSE"), 0o644)?;
    let package = packaging.into.join(wheel_name(distribution, &platforms));
    let level = if compress { "6" } else { "0" };
    let pack = packaging.root.join("packaging/python/pack_wheel.py");
    process::run(Command::new("python3").arg(pack).arg(tree).arg(&package).arg(level))?;
    Ok(package)
}

pub(super) fn npm(packaging: &PackageContext, compress: bool) -> Result<PathBuf> {
    let tree = packaging.scratch.join("npm");
    let cpu = ARCHITECTURE.replace("x86_64", "x64").replace("aarch64", "arm64");
    for name in ["package.json", "index.js", "types.d.ts"] {
        let text =
            packaging.text(&format!("npm/{name}"))?.replace("@VERSION@", VERSION).replace("@CPU@", &cpu);
        put(text.as_bytes(), &tree, &format!("package/{name}"), 0o644)?;
    }
    copy(&packaging.root.join("LICENSE"), &tree, "package/LICENSE", 0o644)?;
    copy(&packaging.binary, &tree, "package/bin/zoolog", 0o755)?;
    let package = packaging.into.join(npm_name(ARCHITECTURE));
    let mut tar = Command::new("tar");
    tar.args(compress.then_some("--gzip"))
        .args(["--create", "--owner=0", "--group=0", "--file"])
        .arg(&package);
    process::run(tar.arg("--directory").arg(tree).arg("package"))?;
    Ok(package)
}

/// Builds the jar. It contains its POM, which Maven's `install-file` reads.
pub(super) fn maven(packaging: &PackageContext, compress: bool) -> Result<PathBuf> {
    const SOURCES: &str = "src/main/java/zoolog/junit";
    let tree = packaging.scratch.join("maven");
    put(packaging.text("maven/pom.xml")?.replace("@VERSION@", VERSION).as_bytes(), &tree, "pom.xml", 0o644)?;
    let sources = packaging.root.join("packaging/maven").join(SOURCES);
    for entry in fs::read_dir(&sources).with_context(|| format!("cannot list {}", sources.display()))? {
        let entry = entry?;
        copy(&entry.path(), &tree, &format!("{SOURCES}/{}", entry.file_name().display()), 0o644)?;
    }
    let checksum = process::output(Command::new("sha256sum").arg(&packaging.binary))?;
    let checksum = checksum.split(' ').next().unwrap_or_default().trim_start_matches('\\');
    // These are the values of Java's `os.name` and `os.arch`.
    let description =
        format!("platform=Linux {}\nsha256={checksum}\n", ARCHITECTURE.replace("x86_64", "amd64"));
    put(description.as_bytes(), &tree, "src/main/resources/zoolog/junit/binary.properties", 0o644)?;
    copy(&packaging.binary, &tree, "src/main/resources/zoolog/junit/zoolog", 0o644)?;
    copy(&packaging.root.join("LICENSE"), &tree, "src/main/resources/META-INF/LICENSE", 0o644)?;
    let mut maven = Command::new("mvn");
    maven.current_dir(&tree).args(["-q", "-B", &format!("-Dcompress={compress}"), "compile", "jar:jar"]);
    // Even a quiet Maven prints escape sequences, which must not precede the path of the package.
    let Ended { result, printed } = process::capture(&mut maven, Duration::MAX);
    result.with_context(|| format!("cannot build the jar:\n{printed}"))?;
    let built = tree.join(format!("target/zoolog-junit-{VERSION}.jar"));
    copy(&built, &packaging.into, &jar_name(ARCHITECTURE), 0o644)
}
