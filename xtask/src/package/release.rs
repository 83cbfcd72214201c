//! `cargo xtask release`: the steps of the release workflow, .github/workflows/release.yml.
//!
//! `build` runs on one host of each architecture. `publish` runs once, on the files of all hosts.
//!
//! Invariant: nothing is uploaded unless the tag matches the version and the directory holds exactly the files of a release.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{ARCHITECTURE, Kind, VERSION, fixtures, libraries, sbom};
use crate::{process, programs};

/// The architectures of a release, as Rust and as Debian name them.
const ARCHITECTURES: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];
const CHECKSUMS: &str = "SHA256SUMS";

/// The arguments of `cargo xtask release`.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The Git tag, which must be `v` followed by the version
    #[arg(long)]
    tag: String,
    /// The directory of the release's files
    #[arg(long, value_name = "DIRECTORY", default_value = "target/release-files")]
    files: PathBuf,
    #[command(subcommand)]
    step: Step,
}

#[derive(clap::Subcommand)]
enum Step {
    /// Check the tag against the version and the changelog
    Check,
    /// Build the binaries, packages, image and SBOM for this host's architecture
    Build {
        /// Use this static zoolog binary instead of building one
        #[arg(long, value_name = "FILE")]
        binary: Option<PathBuf>,
        /// Use this static zoolog-sql binary instead of building one
        #[arg(long, value_name = "FILE")]
        sql: Option<PathBuf>,
    },
    /// Add the chart and the checksums, and upload all files as a draft release with `gh`
    Publish,
}

pub(crate) fn run(root: &Path, arguments: Arguments) -> Result<()> {
    let Arguments { tag, files, step } = arguments;
    ensure!(
        tag == format!("v{VERSION}"),
        "the tag is {tag}, but this commit's version needs the tag v{VERSION}"
    );
    let changelog = fs::read_to_string(root.join("CHANGELOG.md")).context("cannot read CHANGELOG.md")?;
    let notes =
        notes(&changelog, VERSION).with_context(|| format!("CHANGELOG.md has no entries for {VERSION}"))?;
    match step {
        Step::Check => Ok(()),
        Step::Build { binary, sql } => build(root, &files, binary, sql),
        Step::Publish => publish(root, &files, &tag, notes),
    }
}

/// The names of one architecture's files. Unlike those of `cargo xtask package`, all contain the architecture.
struct FileNames {
    binary: String,
    sql: String,
    image: String,
    sbom: String,
}

impl FileNames {
    fn of(architecture: &str) -> FileNames {
        let binary = format!("zoolog-{VERSION}-{architecture}");
        FileNames {
            sql: format!("zoolog-sql-{VERSION}-{architecture}"),
            image: format!("{binary}-image.tar"),
            sbom: format!("{binary}.cdx.json"),
            binary,
        }
    }
}

fn build(root: &Path, files: &Path, binary: Option<PathBuf>, sql: Option<PathBuf>) -> Result<()> {
    programs::require(&[programs::PACKAGING, programs::PYTHON, programs::JDK, programs::MAVEN])?;
    let binary = binary.map_or_else(|| super::build_static(root), Ok)?;
    let sql = sql.map_or_else(|| super::build_static_sql(root), Ok)?;
    for program in [&binary, &sql] {
        let needed = libraries(program)?;
        ensure!(needed.is_empty(), "{} is not static: it needs {}", program.display(), needed.join(", "));
    }
    let kinds = vec![Kind::Binary, Kind::Deb, Kind::Rpm, Kind::Image, Kind::Wheel, Kind::Npm, Kind::Maven];
    let into = Some(files.to_owned());
    super::run(
        root,
        &super::Arguments { kinds, binary: Some(binary), sql: Some(Some(sql)), into, ..Default::default() },
    )?;
    let names = FileNames::of(ARCHITECTURE);
    for (from, to) in
        [("zoolog-sql".to_owned(), names.sql), (format!("zoolog-{VERSION}-image.tar"), names.image)]
    {
        fs::rename(files.join(&from), files.join(to)).with_context(|| format!("cannot rename {from}"))?;
    }
    let sbom = format!("{:#}\n", sbom::generate(root)?);
    fs::write(files.join(names.sbom), sbom).context("cannot write the SBOM")
}

fn publish(root: &Path, files: &Path, tag: &str, notes: &str) -> Result<()> {
    let into = Some(files.to_owned());
    super::run(root, &super::Arguments { kinds: vec![Kind::Chart], into, ..Default::default() })?;
    let names = verified_names(files)?;
    let checksums = process::output(Command::new("sha256sum").current_dir(files).args(&names))?;
    fs::write(files.join(CHECKSUMS), checksums).context("cannot write the checksums")?;
    let url = process::output(Command::new("gh").args(["repo", "view", "--json=url", "--jq=.url"]))?;
    let notes = with_absolute_links(notes, &format!("{}/blob/{tag}/", url.trim()));
    let mut gh = Command::new("gh");
    gh.args(["release", "create", tag, "--draft", "--verify-tag", "--title", &format!("Zoolog {VERSION}")]);
    gh.args(["--notes", &notes]).args(names.iter().map(|name| files.join(name))).arg(files.join(CHECKSUMS));
    process::run(&mut gh)
}

/// The files of a release, except the checksums. Fails if one is missing or empty, or if the directory has any other.
fn verified_names(files: &Path) -> Result<BTreeSet<String>> {
    let mut expected = BTreeSet::from([format!("zoolog-{VERSION}.tgz")]);
    for (architecture, debian) in ARCHITECTURES {
        let FileNames { binary, sql, image, sbom } = FileNames::of(architecture);
        expected.extend([format!("{binary}.debug"), binary, sql, image, sbom]);
        expected.extend([
            format!("zoolog_{VERSION}_{debian}.deb"),
            format!("zoolog-{VERSION}-1.{architecture}.rpm"),
            fixtures::static_wheel_name("zoolog", architecture),
            fixtures::static_wheel_name("zoolog_sql", architecture),
            fixtures::npm_name(architecture),
            fixtures::jar_name(architecture),
        ]);
    }
    // The workflow builds it with Cargo alone.
    expected.insert(format!("zoolog-{VERSION}-aarch64-macos"));
    let mut missing = expected.clone();
    for entry in fs::read_dir(files).with_context(|| format!("cannot list {}", files.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        ensure!(missing.remove(&name) || name == CHECKSUMS, "{name} is not a file of release {VERSION}");
        ensure!(entry.metadata()?.len() > 0, "{name} is empty");
    }
    ensure!(missing.is_empty(), "files of the release are missing: {}", Vec::from_iter(missing).join(", "));
    Ok(expected)
}

/// The changelog's section for a version, without its heading; none if it is missing or empty.
fn notes<'a>(changelog: &'a str, version: &str) -> Option<&'a str> {
    let heading = format!("{version}\n");
    let section = changelog.split("\n## ").find_map(|section| section.strip_prefix(&heading))?;
    Some(section.trim()).filter(|section| !section.is_empty())
}

/// The changelog's links are relative to the checkout, so they would lead nowhere on the page of a release.
fn with_absolute_links(notes: &str, base: &str) -> String {
    let mut pieces = notes.split("](");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |text, piece| {
        let prefix = match piece.split(')').next().unwrap_or_default() {
            target if target.contains("://") => String::new(),
            target if target.starts_with('#') => format!("{base}CHANGELOG.md"),
            _ => base.to_owned(),
        };
        format!("{text}]({prefix}{piece}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_the_notes_lead_to_the_files_of_the_tag() {
        assert_eq!(
            with_absolute_links("[a](docs/a.md#b), [c](#c), [d](https://example.com/d)", "/v1/"),
            "[a](/v1/docs/a.md#b), [c](/v1/CHANGELOG.md#c), [d](https://example.com/d)"
        );
    }

    #[test]
    fn the_notes_are_the_section_of_exactly_that_version() {
        let changelog =
            "# Changelog\n\n## 2.0.0\n\n## 1.0.10\n\n- b\n\n## 1.0.1\n\n### New\n- a\n\n## 1.0.0\n- c\n";
        assert_eq!(notes(changelog, "1.0.1"), Some("### New\n- a"));
        assert_eq!(notes(changelog, "2.0.0"), None);
        assert_eq!(notes(changelog, "3.0.0"), None);
    }
}
