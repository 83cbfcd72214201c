//! Rejects the names of releases and cluster levels before the previous ones, so that no code or text serves old programs.
//!
//! The releases are the headings of the changelog. Only the code that converts or reads old data, and the pages about upgrades, may name them.

use super::{File, Violation};

const CHANGELOG: &str = "CHANGELOG.md";
/// The file that defines the previous level, and the text before its number.
const PREVIOUS_LEVEL: (&str, &str) =
    ("crates/ensemble/src/level/mod.rs", "PREVIOUS: ClusterLevel = ClusterLevel(");

/// The prefixes of the paths that may name old releases.
const ALLOWED: &[&str] = &[
    // Upgrades.
    CHANGELOG,
    "compat/released/",
    "crates/node/src/upgrade/",
    "docs/internals/cluster-levels.md",
    "docs/operating/rolling-upgrade.md",
    "xtask/src/tidy/releases.rs",
    // The readers of old data, and their tests.
    "crates/backup/src/restore/segments.rs",
    "crates/broker/src/tiering/ownership.rs",
    "crates/link-api/src/record.rs",
    "crates/ensemble/src/level/stored.rs",
    "crates/ensemble/src/log/",
    "crates/ensemble/tests/suite/view.rs",
    "crates/link/src/sync/fence_record.rs",
    "crates/remote/src/backup/key_records.rs",
    "crates/remote/src/metadata.rs",
    "sql/tests/version2.py",
    // Measurements name the version that was measured.
    "bench/results/",
];

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let text_of =
        |path: &str| files.iter().find(|file| file.path == path).map_or("", |file| file.text.as_str());
    let releases = text_of(CHANGELOG).lines().filter_map(|line| line.strip_prefix("## ")?.split(' ').next());
    let mut names: Vec<String> = releases
        .filter(|it| it.starts_with(|c: char| c.is_ascii_digit()))
        .skip(2)
        .map(str::to_owned)
        .collect();
    let previous = text_of(PREVIOUS_LEVEL.0)
        .split_once(PREVIOUS_LEVEL.1)
        .and_then(|(_, rest)| rest.split_once(')')?.0.parse().ok());
    // Without the first letter, a name also matches at the start of a sentence.
    names.extend((1..previous.unwrap_or(0)).map(|level: u32| format!("luster level {level}")));
    names.dedup();

    let is_checked = |file: &&File| {
        [".rs", ".py", ".md", ".steps"].iter().any(|it| file.path.ends_with(it))
            && !ALLOWED.iter().any(|it| file.path.starts_with(it))
    };
    let mut violations = Vec::new();
    for File { path, text } in files.iter().filter(is_checked) {
        for name in names.iter().filter(|name| text.contains(*name)) {
            for (offset, _) in text.match_indices(name).filter(|(offset, _)| is_whole(text, *offset, name)) {
                let line = text[..offset].matches('\n').count() + 1;
                let message =
                    "this names an old release or cluster level; describe the data or the behaviour instead"
                        .to_owned();
                violations.push(Violation { path: path.clone(), line, message });
            }
        }
    }
    violations
}

/// Whether a name is not part of a longer number, such as an address.
fn is_whole(text: &str, offset: usize, name: &str) -> bool {
    let after = &text[offset + name.len()..];
    !text[..offset].ends_with(|c: char| c.is_ascii_digit() || c == '.')
        && !after.strip_prefix('.').unwrap_or(after).starts_with(|c: char| c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_before_the_previous_release_are_rejected() {
        let file = |path: &str, text: &str| File { path: path.to_owned(), text: text.to_owned() };
        let text = "Version 0.3.0.\n0.4.0 and 0.5.0\n10.3.0 and 0.3.0.1\nCluster level 4\ncluster level 5 or cluster level 40\n";
        let violations = check(&[
            file(CHANGELOG, "## 0.5.0\n## 0.4.0\n## 0.3.0\n"),
            file(PREVIOUS_LEVEL.0, &format!("{}5);", PREVIOUS_LEVEL.1)),
            file("docs/start.md", text),
            file("crates/node/src/upgrade/mod.rs", text),
        ]);
        let places: Vec<_> = violations.iter().map(|it| (it.path.as_str(), it.line)).collect();
        assert_eq!(places, [("docs/start.md", 1), ("docs/start.md", 4)]);
    }
}
