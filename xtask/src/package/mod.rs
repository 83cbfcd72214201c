//! `cargo xtask package`: builds all release artifacts from one binary and the files of packaging/.
//!
//! Invariants: every package contains the same stripped binary. The installed files never depend on the build user or umask. A
//! missing tool is reported before anything is built.

mod fixtures;
mod image;
pub(crate) mod release;
mod sbom;
mod system;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;

use crate::{process, toolbox};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The architecture of the packages, which is that of this host.
const ARCHITECTURE: &str = std::env::consts::ARCH;

/// The arguments of `cargo xtask package`.
#[derive(clap::Args, Default)]
pub(crate) struct Arguments {
    /// The packages to build [default: all]
    #[arg(value_enum)]
    kinds: Vec<Kind>,
    /// Package this binary, and the zoolog-sql in its directory, instead of building static ones
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Include this zoolog-sql binary, or a static build of sql/ if no path is given
    #[arg(long, value_name = "FILE", require_equals = true)]
    #[expect(clippy::option_option, reason = "clap's type for a flag whose value may be left out")]
    sql: Option<Option<PathBuf>>,
    /// Leave zoolog-sql out, which saves most of the build time
    #[arg(long, conflicts_with = "sql")]
    no_sql: bool,
    /// Do not compress the wheels, the npm package and the jar, which is slow for a debug build
    #[arg(long)]
    no_compression: bool,
    /// The output directory [default: target/packages]
    #[arg(long, value_name = "DIRECTORY")]
    into: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// The stripped binary, and its debug symbols beside it
    Binary,
    /// For Debian and Ubuntu
    Deb,
    /// For Fedora, RHEL and SUSE
    Rpm,
    /// A container image, for `docker load`
    Image,
    /// A Helm chart
    Chart,
    /// A Python wheel with a pytest plugin, and a second wheel with zoolog-sql
    Wheel,
    /// An npm package with a function for test runners
    Npm,
    /// A jar with a JUnit 5 extension
    Maven,
}

/// Where the packages get `zoolog-sql` from.
#[derive(Debug, PartialEq, Eq)]
enum SqlSource {
    Omitted,
    Build,
    File(PathBuf),
    /// The directory of `--binary`, where `zoolog` itself looks for it. It may be missing there.
    Beside(PathBuf),
}

impl Arguments {
    fn kinds(&self) -> &[Kind] {
        if self.kinds.is_empty() { Kind::value_variants() } else { &self.kinds }
    }

    fn sql_source(&self) -> SqlSource {
        let is_needed =
            self.kinds().iter().any(|kind| !matches!(kind, Kind::Chart | Kind::Npm | Kind::Maven));
        match (&self.sql, &self.binary) {
            _ if self.no_sql || !is_needed => SqlSource::Omitted,
            (Some(Some(file)), _) => SqlSource::File(file.clone()),
            (None, Some(binary)) => SqlSource::Beside(binary.with_file_name("zoolog-sql")),
            (Some(None), _) | (None, None) => SqlSource::Build,
        }
    }
}

impl Kind {
    /// The programs that it needs, each with its Debian package.
    fn tools(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Kind::Binary | Kind::Chart | Kind::Npm => &[],
            Kind::Wheel => &[("python3", "python3")],
            Kind::Maven => &[("javac", "default-jdk-headless"), ("mvn", "maven")],
            Kind::Deb => &[("dpkg-deb", "dpkg")],
            Kind::Rpm => &[("rpmbuild", "rpm")],
            Kind::Image => {
                &[("buildah", "buildah"), ("busybox", "busybox-static"), ("bash-static", "bash-static")]
            }
        }
    }
}

/// The inputs and directories of a package build.
struct PackageContext {
    root: PathBuf,
    into: PathBuf,
    /// A temporary directory.
    scratch: PathBuf,
    /// The stripped binary.
    binary: PathBuf,
    /// `zoolog-sql`, if the packages include it.
    sql: Option<PathBuf>,
}

pub(crate) fn run(root: &Path, arguments: &Arguments) -> Result<()> {
    let kinds = arguments.kinds();
    let tools = kinds.iter().flat_map(|kind| kind.tools());
    let missing: Vec<&str> =
        tools.filter(|(tool, _)| on_path(tool).is_none()).map(|(_, package)| *package).collect();
    if !missing.is_empty() {
        bail!("tools are missing; on Debian: apt-get install {}", missing.join(" "));
    }
    let into = arguments.into.clone().unwrap_or_else(|| toolbox::target(root).join("packages"));
    let into = std::path::absolute(into)?;
    let scratch = into.join("unfinished");
    if scratch.exists() {
        fs::remove_dir_all(&scratch).with_context(|| format!("cannot remove {}", scratch.display()))?;
    }
    fs::create_dir_all(&scratch).with_context(|| format!("cannot make {}", scratch.display()))?;
    let sql = match arguments.sql_source() {
        SqlSource::Omitted => None,
        SqlSource::Build => Some(build_static_sql(root)?),
        SqlSource::Beside(file) if !file.is_file() => {
            eprintln!(
                "warning: the packages lack SQL, because {} is missing; --sql builds it",
                file.display()
            );
            None
        }
        SqlSource::File(file) | SqlSource::Beside(file) => Some(file),
    };
    let packaging =
        PackageContext { root: root.to_owned(), binary: scratch.join("zoolog"), sql, into, scratch };
    if kinds != [Kind::Chart] {
        packaging.strip(&arguments.binary.clone().map_or_else(|| build_static(root), Ok)?)?;
    }
    let compress = !arguments.no_compression;
    for kind in kinds {
        let made = match kind {
            Kind::Binary => packaging.plain(),
            Kind::Deb => system::deb(&packaging),
            Kind::Rpm => system::rpm(&packaging),
            Kind::Image => image::build(&packaging),
            Kind::Chart => packaging.chart(),
            Kind::Wheel => fixtures::wheels(&packaging, compress),
            Kind::Npm => fixtures::npm(&packaging, compress),
            Kind::Maven => fixtures::maven(&packaging, compress),
        };
        println!("{}", made?.display());
    }
    fs::remove_dir_all(&packaging.scratch)
        .with_context(|| format!("cannot remove {}", packaging.scratch.display()))
}

/// Builds a static binary with link-time optimization and with its symbols.
fn build_static(root: &Path) -> Result<PathBuf> {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root).args(["rustc", "--profile=dist", "--locked", "--package=zoolog", "--bin=zoolog"]);
    process::run(cargo.args(["--", "-Ctarget-feature=+crt-static", "-Cstrip=none"]))?;
    Ok(toolbox::target(root).join("dist").join("zoolog"))
}

/// Builds a static `zoolog-sql`, which its profile strips.
fn build_static_sql(root: &Path) -> Result<PathBuf> {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root.join("sql")).env_remove("CARGO_TARGET_DIR");
    cargo.args(["rustc", "--release", "--locked", "--package", "zoolog-sql", "--bin", "zoolog-sql"]);
    process::run(cargo.args(["--", "-Ctarget-feature=+crt-static"]))?;
    Ok(crate::sql::release_program(root))
}

impl PackageContext {
    /// The binaries that packages install, each with its installed path.
    fn programs(&self) -> Vec<(&Path, &'static str)> {
        let sql = self.sql.as_deref().map(|program| (program, "usr/bin/zoolog-sql"));
        [(self.binary.as_path(), "usr/bin/zoolog")].into_iter().chain(sql).collect()
    }

    fn symbols(&self) -> PathBuf {
        self.scratch.join(format!("zoolog-{VERSION}-{ARCHITECTURE}.debug"))
    }

    fn strip(&self, built: &Path) -> Result<()> {
        process::run(Command::new("objcopy").arg("--only-keep-debug").arg(built).arg(self.symbols()))?;
        let mut strip = Command::new("objcopy");
        strip.args(["--strip-all", "--add-gnu-debuglink"]).arg(self.symbols()).arg(built).arg(&self.binary);
        process::run(&mut strip)
    }

    fn plain(&self) -> Result<PathBuf> {
        let name = format!("zoolog-{VERSION}-{ARCHITECTURE}");
        copy(&self.symbols(), &self.into, &format!("{name}.debug"), 0o644)?;
        if let Some(sql) = &self.sql {
            // `zoolog` looks for this name in its own directory.
            copy(sql, &self.into, "zoolog-sql", 0o755)?;
        }
        copy(&self.binary, &self.into, &name, 0o755)
    }

    fn chart(&self) -> Result<PathBuf> {
        let package = self.into.join(format!("zoolog-{VERSION}.tgz"));
        let mut tar = Command::new("tar");
        // The alert rules are a symbolic link.
        tar.arg("--dereference");
        tar.args(["--create", "--gzip", "--owner=0", "--group=0", "--transform=s/^chart/zoolog/", "--file"])
            .arg(&package);
        process::run(tar.arg("--directory").arg(self.root.join("packaging")).arg("chart"))?;
        Ok(package)
    }

    /// A file of packaging/.
    fn text(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.root.join("packaging").join(name))
            .with_context(|| format!("cannot read packaging/{name}"))
    }
}

/// Writes a file under `tree`. Directories that are created for it are world-accessible.
fn put(content: &[u8], tree: &Path, path: &str, mode: u32) -> Result<PathBuf> {
    let file = tree.join(path);
    create_directory(tree, path.rsplit_once('/').map_or("", |(parent, _)| parent))?;
    let written =
        fs::write(&file, content).and_then(|()| fs::set_permissions(&file, fs::Permissions::from_mode(mode)));
    written.with_context(|| format!("cannot write {}", file.display()))?;
    Ok(file)
}

fn copy(from: &Path, tree: &Path, path: &str, mode: u32) -> Result<PathBuf> {
    put(&fs::read(from).with_context(|| format!("cannot read {}", from.display()))?, tree, path, mode)
}

fn create_directory(tree: &Path, path: &str) -> Result<()> {
    let whole = tree.join(path);
    let missing: Vec<&Path> = whole.ancestors().take_while(|dir| !dir.exists()).collect();
    for dir in missing.into_iter().rev() {
        let made =
            fs::create_dir(dir).and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)));
        made.with_context(|| format!("cannot make {}", dir.display()))?;
    }
    Ok(())
}

fn on_path(tool: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(tool)).find(|path| path.is_file())
}

/// The shared libraries that a program needs; none if it is static.
fn libraries(program: &Path) -> Result<Vec<String>> {
    let listed = Command::new("ldd").arg(program).output().context("cannot start `ldd`")?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    Ok(listed.split_whitespace().filter(|word| word.starts_with('/')).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_include_sql_by_default() {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            arguments: Arguments,
        }
        for (line, expected) in [
            ("package", SqlSource::Build),
            ("package deb", SqlSource::Build),
            ("package rpm", SqlSource::Build),
            ("package image", SqlSource::Build),
            ("package wheel", SqlSource::Build),
            ("package --binary a/zoolog --sql", SqlSource::Build),
            ("package --binary a/zoolog", SqlSource::Beside("a/zoolog-sql".into())),
            ("package --sql=b", SqlSource::File("b".into())),
            ("package --no-sql", SqlSource::Omitted),
            ("package chart npm maven", SqlSource::Omitted),
        ] {
            let parsed = <Line as clap::Parser>::parse_from(line.split(' '));
            assert_eq!(parsed.arguments.sql_source(), expected, "{line}");
        }
    }

    #[test]
    fn the_chart_has_the_version_of_the_binary() {
        let chart = include_str!("../../../packaging/chart/Chart.yaml");
        assert!(chart.contains(&format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n")), "{chart}");
    }
}
