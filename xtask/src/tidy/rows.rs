//! The rows of docs/internals/architecture.md: a crate depends only on crates of lower rows, and pure crates on nothing with side
//! effects.

use super::{File, Violation};

/// Every crate of the product and its tests with its row. Crates in one row don't depend on each other. The last row is for development, and
/// nothing depends on it.
const ROWS: &[(&str, u8)] = &[
    ("base", 0),
    ("jute", 0),
    ("kafka-wire", 0),
    ("link-api", 0),
    ("log", 1),
    ("net", 1),
    ("quorum", 1),
    ("health", 0),
    ("traffic", 0),
    ("schemas", 0),
    ("security", 0),
    ("settings", 1),
    ("tree", 1),
    ("client", 2),
    ("ensemble", 2),
    ("remote", 2),
    ("commands", 3),
    ("controller", 3),
    ("broker", 4),
    ("history", 4),
    ("coordinators", 5),
    ("registry", 5),
    ("takeover", 5),
    ("backup", 6),
    ("kafka", 6),
    ("link", 6),
    ("zookeeper", 6),
    ("admin", 7),
    ("import", 7),
    ("node", 8),
    ("config", 9),
    ("zoolog", 10),
    ("guard", 11),
    ("quorum-sim", 11),
    ("sim", 11),
    ("testkit", 11),
];

/// Crates that the tests of any row may use, because they run against a whole node.
const FOR_TESTS: [&str; 2] = ["node", "testkit"];

/// Crates that are pure functions of their input: no disk, network, clock, threads or randomness.
const PURE: [&str; 10] = [
    "health",
    "jute",
    "kafka-wire",
    "link-api",
    "quorum",
    "schemas",
    "security",
    "settings",
    "traffic",
    "tree",
];

/// Packages with side effects, which a pure crate must not use outside its tests.
const SIDE_EFFECT_CRATES: [&str; 6] = ["base", "getrandom", "libc", "rand", "tokio", "tracing-subscriber"];

/// Standard library paths with side effects. In `std::net` that means only sockets; addresses are plain values.
const SIDE_EFFECT_PATHS: [&str; 10] = [
    "std::env",
    "std::fs",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "std::process",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
    "std::io::std",
];

fn row(name: &str) -> Option<u8> {
    ROWS.iter().find(|(crate_name, _)| *crate_name == name).map(|(_, row)| *row)
}

/// The crate that `path` belongs to, if any.
pub(super) fn owner(path: &str) -> Option<&str> {
    let in_bench = || path.strip_prefix("bench/").filter(|rest| rest.starts_with("guard/"));
    path.strip_prefix("crates/").or(path.strip_prefix("testing/")).or_else(in_bench)?.split('/').next()
}

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        let Some(name) = owner(&file.path) else { continue };
        if file.path.ends_with(&format!("/{name}/Cargo.toml")) {
            manifest(name, file, &mut violations);
        }
        if PURE.contains(&name) && file.path.contains("/src/") && file.path.ends_with(".rs") {
            pure_source(file, &mut violations);
        }
    }
    violations
}

/// Checks the dependency tables of one manifest.
fn manifest(name: &str, file: &File, violations: &mut Vec<Violation>) {
    let mut report = |line, message| violations.push(Violation { path: file.path.clone(), line, message });
    let Some(own) = row(name) else {
        return report(1, format!("crate `{name}` has no row; give it one in xtask/src/tidy/rows.rs"));
    };
    let mut table = "";
    for (index, text) in file.text.lines().enumerate() {
        let text = text.trim();
        if text.starts_with('[') {
            table = text;
            continue;
        }
        if !table.contains("dependencies") || text.starts_with('#') {
            continue;
        }
        let dependency: String =
            text.chars().take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_')).collect();
        let is_for_tests = table.contains("dev-") && FOR_TESTS.contains(&dependency.as_str());
        if let Some(other) = row(&dependency)
            && other >= own
            && !is_for_tests
        {
            report(
                index + 1,
                format!(
                    "`{name}` (row {own}) depends on `{dependency}` (row {other}); only lower rows are allowed"
                ),
            );
        }
        if PURE.contains(&name)
            && !table.contains("dev-")
            && SIDE_EFFECT_CRATES.contains(&dependency.as_str())
        {
            report(index + 1, format!("`{name}` is pure and must not depend on `{dependency}`"));
        }
    }
}

/// Checks that a pure crate's non-test code uses nothing with side effects.
fn pure_source(file: &File, violations: &mut Vec<Violation>) {
    let code = super::mask::code_outside_tests(file);
    for (index, line) in code.lines().enumerate() {
        for path in SIDE_EFFECT_PATHS {
            if line.contains(path) {
                let message = format!("a pure crate must not use `{path}`");
                violations.push(Violation { path: file.path.clone(), line: index + 1, message });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        let file = File { path: path.to_owned(), text: text.to_owned() };
        check(&[file]).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_dependency_on_a_higher_row_is_caught() {
        let lines = found(
            "crates/log/Cargo.toml",
            "[dependencies]\nbase.workspace = true\nbroker.workspace = true\n",
        );
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(
            lines[0].starts_with("crates/log/Cargo.toml:3: `log` (row 1) depends on `broker`"),
            "{lines:?}"
        );
    }

    #[test]
    fn a_dependency_within_a_row_is_caught_in_every_kind_of_table() {
        for table in
            ["dependencies", "dev-dependencies", "target.'cfg(unix)'.dependencies", "build-dependencies"]
        {
            let lines =
                found("crates/kafka/Cargo.toml", &format!("[{table}]\nzookeeper = {{ workspace = true }}\n"));
            assert_eq!(lines.len(), 1, "{table}: {lines:?}");
        }
    }

    #[test]
    fn lower_rows_and_outside_crates_are_allowed() {
        let text =
            "[package]\nname = \"kafka\"\n[dependencies]\nlog.workspace = true\nbytes.workspace = true\n";
        assert_eq!(found("crates/kafka/Cargo.toml", text), Vec::<String>::new());
    }

    #[test]
    fn tests_may_use_a_whole_node() {
        let lines =
            |table| found("crates/kafka/Cargo.toml", &format!("[{table}]\nnode.workspace = true\n")).len();
        assert_eq!((lines("dev-dependencies"), lines("dependencies")), (0, 1));
    }

    #[test]
    fn a_crate_without_a_row_is_caught() {
        assert_eq!(found("crates/utils/Cargo.toml", "[package]\n").len(), 1);
    }

    #[test]
    fn a_pure_crate_with_an_impure_dependency_is_caught() {
        assert_eq!(found("crates/tree/Cargo.toml", "[dependencies]\ntokio.workspace = true\n").len(), 1);
        assert_eq!(found("crates/tree/Cargo.toml", "[dev-dependencies]\ntokio.workspace = true\n").len(), 0);
    }

    #[test]
    fn a_pure_crate_that_reads_the_clock_or_disk_is_caught() {
        let lines =
            found("crates/quorum/src/lib.rs", "//! Pure.\nuse std::fs::File;\n// std::fs in words is fine\n");
        assert_eq!(lines, ["crates/quorum/src/lib.rs:2: a pure crate must not use `std::fs`"]);
        let address = "//! Pure.\nuse std::net::{IpAddr, Ipv4Addr};\nuse std::net::TcpStream;\n";
        assert_eq!(found("crates/tree/src/lib.rs", address).len(), 1);
        let tested = "//! Pure.\n#[cfg(test)]\nmod tests {\n    use std::fs;\n}\n";
        assert_eq!(found("crates/quorum/src/lib.rs", tested), Vec::<String>::new());
    }
}
