//! The tests of the crates. All of them run whatever fails, and what failed runs once more alone, as in the outside suites: how that ends is
//! what counts, and the account names it.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::debug::{self, TestProgram};
use crate::process::{self, Ended};
use crate::{plan, pool};

/// How many test programs run at a time: many of their tests wait for timers, and the last test of a program leaves a core idle.
const PROGRAMS_AT_A_TIME: usize = 3;

/// Runs every test; returns the names of those that passed only alone.
pub(crate) fn run(root: &Path) -> Result<Vec<String>> {
    let programs = debug::build(root)?.tests;
    ensure!(!programs.is_empty(), "cargo names no program of tests; has the form of its messages changed?");
    let name =
        |program: &TestProgram| program.source.strip_prefix(root).unwrap_or(&program.source).to_owned();
    let ended = pool::map(&programs, PROGRAMS_AT_A_TIME, |program| {
        let begun = plan::now();
        let ended = process::listen(&mut command(program));
        let (seconds, printed) = (begun.elapsed().as_secs_f64(), ended.printed.trim());
        let said = if ended.result.is_ok() { printed.lines().last().unwrap_or_default() } else { printed };
        println!("{} ({seconds:.1} s): {said}", name(program).display());
        ended
    });
    let mut unsteady = Vec::new();
    for (program, Ended { result, printed }) in programs.iter().zip(ended) {
        let Err(error) = result else { continue };
        let failed = failed_tests(&printed);
        // The program died.
        if failed.is_empty() {
            return Err(error);
        }
        println!("\n==> unit: once more, alone: {}", name(program).display());
        process::run(command(program).args(["--exact", "--test-threads", "1"]).args(&failed))?;
        unsteady.extend(failed);
    }
    Ok(unsteady)
}

/// The program, in the folder in which `cargo test` would start it.
fn command(program: &TestProgram) -> Command {
    let mut command = Command::new(&program.executable);
    command.current_dir(&program.folder).env("CARGO_MANIFEST_DIR", &program.folder).arg("--quiet");
    command
}

/// The names of the tests that a program calls failed.
fn failed_tests(printed: &str) -> Vec<String> {
    let listed = printed.rsplit_once("\nfailures:\n").map_or("", |(_, listed)| listed);
    listed.lines().map_while(|line| line.strip_prefix("    ")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_program_names_its_tests_also_those_that_printed_nothing() {
        let printed = "
failures:

---- tests::one stdout ----
thread 'tests::one' panicked

failures:
    tests::one
    tests::two

test result: FAILED. 2 passed; 2 failed
";
        assert_eq!(failed_tests(printed), ["tests::one", "tests::two"]);
        assert_eq!(failed_tests("fatal runtime error: stack overflow"), Vec::<String>::new());
    }
}
