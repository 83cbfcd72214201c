//! Runs the crates' tests. All of them run regardless of failures. As in the black-box suites, a failed test is rerun in
//! isolation; that result is final, and the summary lists the test.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::debug::{self, TestProgram};
use crate::process::{self, Ended};
use crate::{plan, pool};

/// How many test binaries run at a time. Many tests wait for timers, and the last test of a binary leaves a CPU idle.
const PROGRAMS_AT_A_TIME: usize = 3;

/// Runs every test, and returns the names of those that passed only in isolation.
pub(crate) fn run(root: &Path) -> Result<Vec<String>> {
    let programs = debug::build(root)?.tests;
    ensure!(!programs.is_empty(), "cargo names no program of tests; has the form of its messages changed?");
    let name =
        |program: &TestProgram| program.source.strip_prefix(root).unwrap_or(&program.source).to_owned();
    let ended = pool::map(&programs, PROGRAMS_AT_A_TIME, |program| {
        let begun = plan::now();
        let ended = process::listen(&mut command(program));
        let (seconds, printed) = (begun.elapsed().as_secs_f64(), ended.printed.trim());
        let output = if ended.result.is_ok() { printed.lines().last().unwrap_or_default() } else { printed };
        println!("{} ({seconds:.1} s): {output}", name(program).display());
        ended
    });
    let mut unsteady = Vec::new();
    for (program, Ended { result, printed }) in programs.iter().zip(ended) {
        let Err(error) = result else { continue };
        let failed = failed_tests(&printed);
        // The binary crashed.
        if failed.is_empty() {
            return Err(error);
        }
        println!("\n==> unit: once more, alone: {}", name(program).display());
        process::run(command(program).args(["--exact", "--test-threads", "1"]).args(&failed))?;
        unsteady.extend(failed);
    }
    Ok(unsteady)
}

/// The command for a test binary, with the working directory that `cargo test` would use.
fn command(program: &TestProgram) -> Command {
    let mut command = Command::new(&program.executable);
    command.current_dir(&program.dir).env("CARGO_MANIFEST_DIR", &program.dir).arg("--quiet");
    command
}

/// The names of the tests that a binary reports as failed.
fn failed_tests(printed: &str) -> Vec<String> {
    let listed = printed.rsplit_once("\nfailures:\n").map_or("", |(_, listed)| listed);
    listed.lines().map_while(|line| line.strip_prefix("    ")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_are_listed_even_if_they_printed_nothing() {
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
