//! Rules for Markdown pages: links resolve, every numbered behaviour that code cites has a section, the index lists every
//! page of the manual, and the architecture page lists every crate.

use super::{File, Violation};
use std::collections::{HashMap, HashSet};

/// The forms of citation: the prefix before a number, and the page that has its heading, such as `### 3.6 ...`.
///
/// `zk_3_6_...` and `kafka_2_15_...` are test names; the prefixes with a page name are for comments.
const CITATIONS: [(&str, &str, &str); 5] = [
    ("zk_3_", "3", ZOOKEEPER),
    ("_and_3_", "3", ZOOKEEPER),
    ("zookeeper.md, 3.", "3", ZOOKEEPER),
    ("kafka_2_", "2", KAFKA),
    ("kafka.md, 2.", "2", KAFKA),
];

const ZOOKEEPER: &str = "docs/compatibility/zookeeper.md";
const KAFKA: &str = "docs/compatibility/kafka.md";
/// The page that lists all other pages in its directory and below.
const INDEX: &str = "docs/README.md";
/// The page that lists all crates.
const MAP: &str = "docs/internals/architecture.md";

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let pages: HashMap<&str, Vec<String>> = files
        .iter()
        .filter(|file| file.path.ends_with(".md"))
        .map(|file| (file.path.as_str(), anchors(&file.text)))
        .collect();
    let mut violations = citations(files);
    violations.extend(undocumented_crates(files));
    violations.extend(unlisted_pages(files));
    let paths: HashSet<&str> = files.iter().flat_map(|file| dirs_and_file(&file.path)).collect();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        for (line, text) in prose(&file.text) {
            for target in links(text) {
                if let Some(reason) = broken(&file.path, target, &paths, &pages) {
                    let message = format!("the link `{target}` {reason}");
                    violations.push(Violation { path: file.path.clone(), line, message });
                }
            }
        }
    }
    violations
}

/// Numbers that code cites and no page explains.
fn citations(files: &[File]) -> Vec<Violation> {
    let numbers = |page: &str| -> HashSet<&str> {
        let text = files.iter().find(|file| file.path == page).map_or("", |file| file.text.as_str());
        text.lines().filter_map(|line| line.strip_prefix("### ")?.split(' ').next()).collect()
    };
    let known: HashMap<&str, HashSet<&str>> =
        [ZOOKEEPER, KAFKA].map(|page| (page, numbers(page))).into_iter().collect();
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".rs") || file.path.ends_with(".py")) {
        for (index, line) in file.text.lines().enumerate() {
            for (mark, chapter, page) in CITATIONS {
                for (at, _) in line.match_indices(mark) {
                    let digits: String =
                        line[at + mark.len()..].chars().take_while(char::is_ascii_digit).collect();
                    let Ok(number) = digits.parse::<u32>() else { continue };
                    let number = format!("{chapter}.{number}");
                    if !known[page].contains(number.as_str()) {
                        let message =
                            format!("{number} is cited here and has no heading `### {number} ...` in {page}");
                        violations.push(Violation { path: file.path.clone(), line: index + 1, message });
                    }
                }
            }
        }
    }
    violations
}

/// Crates that the architecture page doesn't list.
fn undocumented_crates(files: &[File]) -> Vec<Violation> {
    let map = files.iter().find(|file| file.path == MAP).map_or("", |file| file.text.as_str());
    let manifests = files.iter().filter_map(|file| {
        let name = file.path.strip_prefix("crates/")?.strip_suffix("/Cargo.toml")?;
        (!map.contains(&format!("`{name}`"))).then_some((&file.path, name))
    });
    let report = |(path, name): (&String, &str)| {
        let message = format!("`{name}` has no row in {MAP}: what does it own, and what must it never know?");
        Violation { path: path.clone(), line: 1, message }
    };
    manifests.map(report).collect()
}

/// Pages of the manual to which the index has no link.
fn unlisted_pages(files: &[File]) -> Vec<Violation> {
    let Some(index) = files.iter().find(|file| file.path == INDEX) else { return Vec::new() };
    let listed: HashSet<String> = index.text.lines().flat_map(links).map(|it| resolve(INDEX, it)).collect();
    let pages =
        files.iter().map(|file| &file.path).filter(|it| it.starts_with("docs/") && it.ends_with(".md"));
    pages
        .filter(|path| *path != INDEX && !listed.contains(*path))
        .map(|path| Violation {
            path: path.clone(),
            line: 1,
            message: format!("{INDEX} has no link to this page"),
        })
        .collect()
}

/// The path itself and all its ancestor directories.
fn dirs_and_file(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..at]).chain([path])
}

/// The lines outside of code blocks, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// The targets of a line's links and images.
fn links(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices("](").filter_map(|(at, mark)| line[at + mark.len()..].split(')').next())
}

/// What is wrong with a link, if anything. External links are not checked.
fn broken(
    from: &str,
    target: &str,
    paths: &HashSet<&str>,
    pages: &HashMap<&str, Vec<String>>,
) -> Option<&'static str> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (file, anchor) = target.split_once('#').map_or((target, None), |(file, anchor)| (file, Some(anchor)));
    let path = if file.is_empty() { from.to_owned() } else { resolve(from, file) };
    if !path.is_empty() && !paths.contains(path.as_str()) {
        return Some("leads to no tracked file");
    }
    let headings = pages.get(path.as_str())?;
    let is_there = anchor.is_none_or(|anchor| headings.iter().any(|heading| heading == anchor));
    (!is_there).then_some("leads to a heading that isn't there")
}

/// Resolves a link to a path relative to the root, given the file that contains it.
fn resolve(from: &str, target: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// The anchors that GitHub generates for a page's headings: lowercase letters, digits, `-` and `_`, spaces as `-`, duplicates
/// numbered.
fn anchors(text: &str) -> Vec<String> {
    let mut times: HashMap<String, usize> = HashMap::new();
    let mut anchors = Vec::new();
    for (_, line) in prose(text) {
        let heading = line.trim_start_matches('#');
        if heading.len() == line.len() || !heading.starts_with(' ') {
            continue;
        }
        let kept = heading.trim().to_lowercase();
        let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        let anchor: String = kept.map(|c| if c == ' ' { '-' } else { c }).collect();
        let earlier = times.entry(anchor.clone()).or_default();
        anchors.push(if *earlier == 0 { anchor } else { format!("{anchor}-{earlier}") });
        *earlier += 1;
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let file = |(path, text): &(&str, &str)| File { path: (*path).to_owned(), text: (*text).to_owned() };
        let files: Vec<File> = files.iter().map(file).collect();
        check(&files).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_number_without_a_paragraph_is_caught() {
        let page = (ZOOKEEPER, "### 3.6 Order\n### 3.13 Catching up\n");
        let cases = [
            ("fn zk_3_6_requests_keep_their_order() {}", 0),
            ("fn zk_3_7_events_come_first() {}", 1),
            ("fn zk_3_6_and_3_13_both() {}", 0),
            ("fn zk_3_6_and_3_14_both() {}", 1),
            ("// They keep their order (zookeeper.md, 3.6).", 0),
            (concat!("// They don't (zookeeper.md, 3.", "60)."), 1),
            (concat!("// Not Kafka's either (kafka.md, 2.", "1)."), 1),
            ("fn kafka_2_07_one_batch() {}", 1),
        ];
        for (code, count) in cases {
            assert_eq!(found(&[page, ("crates/a/src/b.rs", code)]).len(), count, "{code}");
        }
        assert_eq!(found(&[(KAFKA, "### 2.7 One batch\n"), ("a.rs", "fn kafka_2_07_x() {}")]).len(), 0);
    }

    #[test]
    fn a_crate_missing_from_the_architecture_page_is_caught() {
        let map = (MAP, "| 1 | `log` | files |\n");
        assert_eq!(found(&[map, ("crates/log/Cargo.toml", "")]).len(), 0);
        assert_eq!(found(&[map, ("crates/lo/Cargo.toml", "")]).len(), 1);
    }

    #[test]
    fn a_page_missing_from_the_index_is_caught() {
        let files =
            [(INDEX, "[A](using/a.md)"), ("docs/using/a.md", ""), ("docs/b.md", ""), ("compat/c.md", "")];
        assert_eq!(found(&files), ["docs/b.md:1: docs/README.md has no link to this page"]);
    }

    #[test]
    fn a_broken_link_is_caught() {
        let others = [("docs/a.md", "# One thing\n## `b-c` & 3.6\n## One thing\n"), ("bench/p.svg", "")];
        let cases = [
            ("[a](a.md) ![p](../bench/p.svg) [folder](../bench/)", 0),
            ("[a](a.md#one-thing), [b](a.md#one-thing-1), [c](a.md#b-c--36)", 0),
            ("[a](https://example.org/nothing.md)", 0),
            ("```\n[a](b.md)\n```", 0),
            ("[a](b.md)", 1),
            ("[a](a.md#another) and [b](../a.md)", 2),
            ("# Here\n[a](#here) [b](#there)", 1),
        ];
        for (text, count) in cases {
            let lines = found(&[others[0], others[1], ("docs/page.md", text)]);
            assert_eq!(lines.len(), count, "{text}: {lines:?}");
        }
    }
}
