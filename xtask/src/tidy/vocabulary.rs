//! Rejects nonstandard terms in text that users read: Markdown, packaging files, messages, `--help` and console labels.
//!
//! Only terms without a legitimate use in such text are listed. Code spans, format arguments and link targets are identifiers,
//! so they are not checked; neither are tests and ordinary comments.

use std::ops::Range;
use std::path::Path;

use super::{File, Violation, mask};

/// Rejected terms, in lowercase, and what to write instead.
const TERMS: &[(&[&str], &str)] = &[
    (&["door", "doors"], "listener or protocol front end"),
    (&["folder", "folders"], "directory"),
    (&["he", "him", "his", "whoever", "somebody", "anybody", "everybody"], "a client or a user"),
    (&["mend", "mends", "mended"], "repair or correct"),
    (&["anew"], "again"),
    (&["unwell", "all is well"], "unhealthy or healthy"),
    (&["rehearse", "rehearses", "rehearsal"], "dry run"),
    (&["board", "boards"], "dashboard"),
    (&["four-letter word", "four-letter words"], "four-letter command"),
    (&["both worlds"], "ZooKeeper and Kafka"),
    (&["processor time", "processor seconds"], "CPU time"),
    (&["in-sync set"], "ISR"),
    (&["node's number"], "node ID"),
    (&["lies in", "lies at"], "is stored in"),
    (&["makes no sense", "make no sense"], "is invalid"),
    (&["goes on", "go on"], "continue"),
    (&["unless told"], "by default"),
];

/// Crates whose output only developers read.
const DEVELOPMENT_CRATES: [&str; 4] =
    ["crates/guard/", "crates/quorum-sim/", "crates/sim/", "crates/testkit/"];

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files {
        for range in visible_text(file) {
            let prose = without_identifiers(&file.text[range.clone()]);
            for (offset, term, standard) in rejected_terms(&prose) {
                let line = file.text[..range.start + offset].matches('\n').count() + 1;
                let message = format!("`{term}` is not a standard term; write {standard}");
                violations.push(Violation { path: file.path.clone(), line, message });
            }
        }
    }
    violations
}

/// The parts of a file that users read.
fn visible_text(file: &File) -> Vec<Range<usize>> {
    let File { path, text } = file;
    let is_product = (path.starts_with("crates/") || path.starts_with("sql/src/"))
        && !DEVELOPMENT_CRATES.iter().any(|prefix| path.starts_with(prefix));
    match Path::new(path).extension().and_then(|extension| extension.to_str()) {
        Some("rs") if is_product => mask::messages_and_help(file),
        Some("js") if is_product => script_strings(text),
        extension if extension == Some("md") || path.starts_with("packaging/") => {
            std::iter::once(0..text.len()).collect()
        }
        _ => Vec::new(),
    }
}

/// The contents of the single-line strings and template literals in JavaScript source.
fn script_strings(text: &str) -> Vec<Range<usize>> {
    let mut strings = Vec::new();
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        if !line.trim_start().starts_with(['/', '*']) {
            for quote in ['"', '`'] {
                let quotes: Vec<usize> = line.match_indices(quote).map(|(index, _)| at + index).collect();
                strings.extend(quotes.chunks_exact(2).map(|pair| pair[0] + 1..pair[1]));
            }
        }
        at += line.len();
    }
    strings
}

/// `text` in lowercase and with the same length, with code, format arguments and link targets masked.
fn without_identifiers(text: &str) -> String {
    let mut prose = text.to_ascii_lowercase().replace("\\n", "  ").replace('\\', " ");
    for (open, close) in [("```", "```"), ("`", "`"), ("](", ")"), ("{", "}")] {
        let mut at = 0;
        while let Some(start) = prose[at..].find(open).map(|index| at + index) {
            at = start + open.len();
            let Some(end) = prose[at..].find(close).map(|index| at + index + close.len()) else { break };
            // Braces around whitespace are a JSON object, not a format argument.
            if open != "{" || !prose[at..end].contains(char::is_whitespace) {
                prose.replace_range(start..end, &"#".repeat(end - start));
                at = end;
            }
        }
    }
    prose
}

/// The offset, the term and its replacement for each occurrence. A term may span lines.
fn rejected_terms(prose: &str) -> Vec<(usize, &'static str, &'static str)> {
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '/');
    let mut found = Vec::new();
    for (terms, standard) in TERMS {
        for term in *terms {
            let first = term.split(' ').next().unwrap_or(term);
            for (at, _) in prose.match_indices(first).filter(|(at, _)| !prose[..*at].ends_with(in_word)) {
                let rest = term.split(' ').try_fold(&prose[at..], |rest, word| {
                    rest.trim_start().strip_prefix(word).filter(|after| !after.starts_with(in_word))
                });
                found.extend(rest.map(|_| (at, *term, *standard)));
            }
        }
    }
    found.sort_unstable();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        check(&[File { path: path.to_owned(), text: text.to_owned() }]).iter().map(|it| it.line).collect()
    }

    #[test]
    fn every_term_is_rejected_in_every_kind_of_text() {
        for term in TERMS.iter().flat_map(|(terms, _)| *terms) {
            for (path, text) in [
                ("docs/a.md", format!("# Größe\n{}.", term.to_uppercase().replace(' ', "\n"))),
                ("crates/log/src/a.rs", format!("\nwarn!(\"a {}\\n\");", term.replace(' ', " \\\n  "))),
                ("sql/src/a.rs", format!("#[derive(Debug, clap::Args)] struct A {{\n/// {term}\na: u8 }}")),
                ("crates/admin/web/a.js", format!("\nbadge(`${{count}} {term}`);")),
                ("packaging/a.json", format!("{{\n\"title\": \"{term}\"}}")),
            ] {
                assert_eq!(lines(path, &text), [2], "{path}: {text}");
            }
        }
    }

    #[test]
    fn identifiers_comments_and_tests_are_not_checked() {
        for (path, text) in [
            ("docs/a.md", "The dashboard, `folder`, [this](door.md), go `x` on\n```\ndoor\n```\n"),
            ("crates/log/src/a.rs", "/// A door.\nfn door() { f(\"in {folder}\", \"unwell\"); }"),
            ("crates/log/src/a.rs", "#[derive(Debug)] struct A {\n/// A door.\na: u8 }"),
            ("crates/log/src/a.rs", "#[cfg(test)]\nmod tests { const A: &str = \"a door\"; }"),
            ("crates/log/tests/a.rs", "const A: &str = \"a door\";"),
            ("crates/admin/web/a.js", "// \"a door\"\nconst door = 1;"),
        ] {
            assert_eq!(lines(path, text), [0; 0], "{path}: {text}");
        }
    }
}
