//! Lints the project's Python files, and type-checks those that are not tests. Files listed in compat/older.txt are skipped.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{process, toolbox};

/// Lints and type-checks; an error if either finds something.
pub(super) fn run(root: &Path) -> Result<()> {
    let older = fs::read_to_string(root.join("compat").join("older.txt"))
        .context("cannot read the list of files that are left alone, compat/older.txt")?;
    let tracked = process::output(Command::new("git").current_dir(root).args(["ls-files", "*.py"]))?;
    let checked = checked(&tracked, &older);
    if checked.is_empty() {
        return Ok(());
    }
    let bin = toolbox::python(root)?.join("bin");
    let configuration = root.join("compat").join("pyproject.toml");
    let tool = |name: &str, arguments: &[&str]| {
        let mut command = Command::new(bin.join(name));
        command.current_dir(root).args(arguments).arg(&configuration);
        command
    };
    process::run(tool("ruff", &["check", "--quiet", "--no-cache", "--config"]).args(&checked))?;
    let sources: Vec<&str> = checked.into_iter().filter(|path| !is_test(path)).collect();
    if sources.is_empty() {
        return Ok(());
    }
    process::run(
        tool("mypy", &["--no-error-summary", "--config-file"])
            .env("MYPYPATH", "compat:packaging/python")
            .args(&sources),
    )
}

/// The tracked files that the checks are for.
fn checked<'a>(tracked: &'a str, older: &str) -> Vec<&'a str> {
    let older: BTreeSet<&str> = older.lines().collect();
    tracked.lines().filter(|path| !older.contains(path)).collect()
}

/// Tests need no types.
fn is_test(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.starts_with("test_") || name == "conftest.py"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_listed_as_older_are_not_checked() {
        let tracked = "compat/a.py\ncompat/b/test_b.py\ncompat/c.py\n";
        assert_eq!(checked(tracked, "compat/a.py\n"), ["compat/b/test_b.py", "compat/c.py"]);
        assert!(is_test("compat/b/test_b.py") && is_test("compat/conftest.py") && !is_test("compat/c.py"));
    }
}
