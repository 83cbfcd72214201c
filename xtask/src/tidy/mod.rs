//! Rules on tracked files that the compiler does not enforce: allowed dependencies, file structure, forbidden content.
//!
//! A rule is a pure function from files to violations, so that its test can supply a violating file. `run` applies all rules to
//! the tracked files of the checkout; an ordinary test of this package does the same.

mod invariants;
mod mask;
mod pages;
mod releases;
mod rows;
mod source;
mod text;
mod vocabulary;

use std::fmt;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::process;

/// One tracked file.
pub(crate) struct File {
    /// The path relative to the root, with `/` as the separator.
    pub(crate) path: String,
    /// Empty if the file is not text.
    pub(crate) text: String,
}

/// One violation, with a location that an editor can open.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) path: String,
    /// Counted from 1.
    pub(crate) line: usize,
    pub(crate) message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}: {}", self.path, self.line, self.message)
    }
}

/// Applies every rule to `files`.
fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = rows::check(files);
    violations.extend(invariants::check(files));
    violations.extend(pages::check(files));
    violations.extend(releases::check(files));
    violations.extend(source::check(files));
    violations.extend(text::check(files));
    violations.extend(vocabulary::check(files));
    violations
}

/// The tracked files of the checkout at `root`; files deleted in the work tree are left out.
fn tracked(root: &Path) -> Result<Vec<File>> {
    let list = process::output(Command::new("git").current_dir(root).args(["ls-files", "-z"]))?;
    let mut files = Vec::new();
    for path in list.split('\0').filter(|path| !path.is_empty()) {
        if let Ok(bytes) = fs::read(root.join(path)) {
            files.push(File { path: path.to_owned(), text: String::from_utf8(bytes).unwrap_or_default() });
        }
    }
    Ok(files)
}

/// `cargo xtask tidy`: prints every violation; an error if there is one.
pub(crate) fn run(root: &Path) -> Result<()> {
    let files = tracked(root)?;
    let violations = check(&files);
    for violation in &violations {
        println!("{violation}");
    }
    if !violations.is_empty() {
        bail!("tidy found {} in {} files", violations.len(), files.len());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tracked_files_include_this_one() {
        let files = tracked(&crate::root()).expect("git lists the files");
        assert!(files.iter().any(|file| file.path == "xtask/src/tidy/mod.rs" && !file.text.is_empty()));
    }
}
