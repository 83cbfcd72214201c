//! Rules for the invariants that headers state: a program checks each, and the tests that a header names exist.

use super::mask::{code, code_outside_tests, is_test_file};
use super::{File, Violation};

/// The crates that store, replicate or copy data. In these, a file with an invariant needs an assertion or a test.
const CHECKED_CRATES: [&str; 14] = [
    "backup",
    "broker",
    "controller",
    "coordinators",
    "ensemble",
    "history",
    "import",
    "link",
    "log",
    "quorum",
    "registry",
    "remote",
    "takeover",
    "tree",
];

/// What only code with an assertion contains; `debug_assert!` ends in the first.
const ASSERTIONS: [&str; 3] = ["assert!", "assert_eq!", "assert_ne!"];

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".rs")) {
        let mut report =
            |message: String| violations.push(Violation { path: file.path.clone(), line: 1, message });
        let lines: Vec<&str> =
            file.text.lines().map_while(|line| line.strip_prefix("//!")).map(str::trim).collect();
        let header = lines.join(" ");
        let tests = named_tests(&header);
        for path in tests.iter().filter(|path| !exists(files, path)) {
            report(format!("the header names the test `{path}`, which does not exist"));
        }
        let has_invariant = header.contains("Invariant:") || header.contains("Invariants:");
        if has_invariant && tests.is_empty() && is_checked(&file.path) && !checks_itself(file) {
            report("nothing checks the header's invariant: assert it, test it in this file, or add \"Tested in `PATH`.\"".to_owned());
        }
    }
    violations
}

/// The code spans in each sentence that starts with "Tested in".
fn named_tests(header: &str) -> Vec<&str> {
    let sentences = header.split("Tested in ").skip(1).filter_map(|rest| rest.split(". ").next());
    sentences.flat_map(|sentence| sentence.split('`').skip(1).step_by(2)).collect()
}

/// Whether `path` is a tracked file, or a directory with one.
fn exists(files: &[File], path: &str) -> bool {
    files
        .iter()
        .filter_map(|file| file.path.strip_prefix(path))
        .any(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn is_checked(path: &str) -> bool {
    let name = path.strip_prefix("crates/").and_then(|rest| rest.split('/').next());
    name.is_some_and(|name| CHECKED_CRATES.contains(&name)) && !is_test_file(path)
}

/// Whether the file has a test, or an assertion outside its tests.
fn checks_itself(file: &File) -> bool {
    let (all, product) = (code(&file.text), code_outside_tests(file));
    all.contains("#[test]")
        || all.contains("#[tokio::test")
        || ASSERTIONS.iter().any(|it| product.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        let files = [(path, text), ("crates/log/tests/suite/a.rs", "")];
        let files = files.map(|(path, text)| File { path: path.to_owned(), text: text.to_owned() });
        check(&files).into_iter().map(|it| it.message).collect()
    }

    #[test]
    fn an_invariant_needs_an_assertion_or_a_test() {
        for (rest, count) in [
            ("", 1),
            ("// debug_assert!(a);", 1),
            ("//! Tested in a suite.", 1),
            ("fn f() { debug_assert!(a); }", 0),
            ("#[cfg(test)]\nmod tests {\n#[test]\nfn f() {} }", 0),
            ("//! Tested\n//! in `crates/log/tests/suite/a.rs` and `crates/log/tests`. See `b`.", 0),
        ] {
            let text = format!("//! Invariant: a.\n{rest}");
            assert_eq!(found("crates/log/src/a.rs", &text).len(), count, "{rest}");
        }
        assert!(found("bench/src/a.rs", "//! Invariant: a.").is_empty());
    }

    #[test]
    fn a_named_test_must_exist() {
        for path in ["crates/log/tests/suite/b.rs", "crates/log/tests/sui"] {
            let messages =
                found("bench/src/a.rs", &format!("//! Tested in `crates/log/tests` and `{path}`."));
            assert!(matches!(&messages[..], [message] if message.contains(path)), "{messages:?}");
        }
    }
}
