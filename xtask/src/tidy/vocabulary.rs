//! Rejects nonstandard terms in text that users read (Markdown, packaging files, messages, `--help` and console labels), and in the
//! comments and identifiers of Rust code, Python code, the console's scripts and manifests. Test names are identifiers, and
//! docstrings are comments. The files in compat/older.txt are not checked.
//!
//! Only terms without a legitimate use in such text are listed. Code spans, format arguments and link targets are not checked, so
//! a comment can quote a name that another system defines. Strings in tests and development tools are not checked either.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::path::Path;

use super::{File, Violation, mask};

/// Rejected terms, in lowercase, and what to write instead.
type Terms = [(&'static [&'static str], &'static str)];

/// A rejected term, and what to write instead.
type Finding = (&'static str, &'static str);

/// Terms that are rejected everywhere.
const TERMS: &Terms = &[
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

/// Terms that are also rejected in comments and identifiers. The manual may use them in their everyday meaning.
const SOURCE_TERMS: &Terms = &[
    (&["answer", "answers", "answered", "answering", "unanswered"], "response or respond"),
    (&["asker", "askers"], "caller or requester"),
    (&["nobody"], "no client, no caller or anonymous"),
    (&["picture", "pictures"], "view or snapshot"),
    (&["storm", "storms"], "randomized fault simulation"),
    (&["patience"], "timeout"),
    (&["conversation", "conversations"], "fetch loop or exchange"),
];

/// Lists the Python files that are never edited.
const OLDER_FILES: &str = "compat/older.txt";

/// The attributes, keyword arguments and fixtures that those files define, as other Python files must write them.
const OLDER_NAMES: [&str; 5] = [".folder", "folder=", ".doors", ".answer_length", "zk_door"];

pub(super) fn check(files: &[File]) -> Vec<Violation> {
    let older = files.iter().find(|file| file.path == OLDER_FILES).map_or("", |file| file.text.as_str());
    let older: HashSet<&str> = older.lines().collect();
    let mut violations = Vec::new();
    // Most identifiers occur many times.
    let mut checked: HashMap<String, Vec<Finding>> = HashMap::new();
    for file in files.iter().filter(|file| !older.contains(file.path.as_str())) {
        let mut found = Vec::new();
        let mut check_prose = |start: usize, text: &str, terms: &Terms| {
            let in_text = rejected_terms(&without_identifiers(text), terms);
            found.extend(in_text.into_iter().map(|(offset, finding)| (start + offset, finding)));
        };
        for range in visible_text(file) {
            check_prose(range.start, &file.text[range], TERMS);
        }
        let Source { comments, code } = Source::of(file);
        for range in comments {
            let text = without_comment_markers(&file.text[range.clone()]);
            check_prose(range.start, &text, TERMS);
            check_prose(range.start, &text, SOURCE_TERMS);
        }
        for (offset, name) in identifiers(&code) {
            let findings = checked.entry(name.to_owned()).or_insert_with(|| terms_in_identifier(name));
            found.extend(findings.iter().map(|finding| (offset, *finding)));
        }
        // Help text is both visible and a comment.
        found.sort_unstable();
        found.dedup();
        for (offset, (term, standard)) in found {
            let line = file.text[..offset].matches('\n').count() + 1;
            let message = format!("`{term}` is not a standard term; write {standard}");
            violations.push(Violation { path: file.path.clone(), line, message });
        }
    }
    violations
}

/// The parts of a file that only developers read.
#[derive(Default)]
struct Source {
    /// Comments on consecutive lines are one range, because a term or a code span may be wrapped.
    comments: Vec<Range<usize>>,
    /// The text with comments and strings replaced by as many spaces.
    code: String,
}

impl Source {
    fn of(file: &File) -> Source {
        let File { path, text } = file;
        let mut source = match Path::new(path).extension().and_then(|extension| extension.to_str()) {
            Some("rs") => Source { comments: mask::comments(text), code: mask::code(text) },
            Some("js") if path.starts_with("crates/") => Source::by_line(text, &["//", "/*"]),
            Some("py") => Source::python(text),
            Some("toml") => Source::by_line(text, &["#"]),
            _ => Source::default(),
        };
        source.comments.dedup_by(|next, previous| {
            let gap = &text[previous.end..next.start];
            let is_adjacent = gap.trim().is_empty() && gap.matches('\n').count() <= 1;
            if is_adjacent {
                previous.end = next.end;
            }
            is_adjacent
        });
        source
    }

    /// Splits Python. A docstring is a string in triple quotes at the start of a line.
    fn python(text: &str) -> Source {
        let mut source = Source::default();
        while let Some(c) = text[source.code.len()..].chars().next() {
            let (before, rest) = text.split_at(source.code.len());
            let (length, is_comment) = match c {
                '#' => (rest.find('\n').unwrap_or(rest.len()), true),
                '"' | '\'' => {
                    let starts_line =
                        before.trim_end_matches(' ').chars().next_back().is_none_or(|it| it == '\n');
                    (python_string_length(rest), starts_line && rest.starts_with("\"\"\""))
                }
                _ => {
                    source.code.push(c);
                    continue;
                }
            };
            if is_comment {
                source.comments.push(before.len()..before.len() + length);
            }
            source.code.push_str(&" ".repeat(length));
        }
        for name in OLDER_NAMES {
            source.code = source.code.replace(name, &" ".repeat(name.len()));
        }
        source
    }

    /// Splits JavaScript or TOML. A comment starts with one of `markers`, at the start of a line or after a space, and takes the rest
    /// of the line. The later lines of a block comment start with `*`.
    fn by_line(text: &str, markers: &[&str]) -> Source {
        let mut source = Source::default();
        for line in text.split_inclusive('\n') {
            let start = source.code.len();
            let (mut is_quoted, mut previous) = (false, ' ');
            for (at, c) in line.char_indices() {
                let is_marker = previous == ' ' && markers.iter().any(|it| line[at..].starts_with(it));
                if !is_quoted && (is_marker || c == '*' && line[..at].trim().is_empty()) {
                    source.comments.push(start + at..start + line.trim_end().len());
                    source.code.push_str(&" ".repeat(line.len() - at));
                    break;
                }
                is_quoted ^= c == '"' && previous != '\\';
                if is_quoted {
                    source.code.push_str(&" ".repeat(c.len_utf8()));
                } else {
                    source.code.push(c);
                }
                previous = c;
            }
        }
        source
    }
}

/// The length of the Python string literal whose opening quote starts `text`.
fn python_string_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let quote = &bytes[..if bytes.starts_with(&[bytes[0]; 3]) { 3 } else { 1 }];
    let mut at = quote.len();
    while at < bytes.len() && !bytes[at..].starts_with(quote) {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    bytes.len().min(at + quote.len())
}

/// `comment` with the same length, with the marker at the start of each line replaced by spaces.
fn without_comment_markers(comment: &str) -> String {
    let mut text = String::with_capacity(comment.len());
    for line in comment.split_inclusive('\n') {
        let rest = line.trim_start_matches([' ', '/', '!', '*', '#']);
        text.push_str(&" ".repeat(line.len() - rest.len()));
        text.push_str(rest);
    }
    text
}

/// The identifiers in masked code, with their offsets.
fn identifiers(code: &str) -> Vec<(usize, &str)> {
    let mut names = Vec::new();
    let mut start = 0;
    for (at, byte) in code.bytes().chain([b' ']).enumerate() {
        if !byte.is_ascii_alphanumeric() && byte != b'_' {
            if at > start {
                names.push((start, &code[start..at]));
            }
            start = at + 1;
        }
    }
    names
}

/// The rejected terms among the words of an identifier in snake case or camel case.
fn terms_in_identifier(name: &str) -> Vec<Finding> {
    let mut words = String::from(" ");
    let mut previous = '_';
    for c in name.chars() {
        if c == '_' || c.is_ascii_uppercase() && previous.is_ascii_lowercase() {
            words.push(' ');
        }
        if c != '_' {
            words.push(c.to_ascii_lowercase());
        }
        previous = c;
    }
    words.push(' ');
    let occurs = |term: &str| words.contains(&format!(" {} ", term.replace('-', " ").replace('\'', "")));
    let all = TERMS.iter().chain(SOURCE_TERMS);
    all.flat_map(|(terms, standard)| terms.iter().map(|term| (*term, *standard)))
        .filter(|(term, _)| occurs(term))
        .collect()
}

/// The parts of a file that users read.
fn visible_text(file: &File) -> Vec<Range<usize>> {
    let File { path, text } = file;
    let is_product = path.starts_with("crates/") || path.starts_with("sql/src/");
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
fn rejected_terms(prose: &str, terms: &Terms) -> Vec<(usize, Finding)> {
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '/');
    let mut found = Vec::new();
    for (terms, standard) in terms {
        for term in *terms {
            let first = term.split(' ').next().unwrap_or(term);
            for (at, _) in prose.match_indices(first).filter(|(at, _)| !prose[..*at].ends_with(in_word)) {
                let rest = term.split(' ').try_fold(&prose[at..], |rest, word| {
                    rest.trim_start().strip_prefix(word).filter(|after| !after.starts_with(in_word))
                });
                found.extend(rest.map(|_| (at, (*term, *standard))));
            }
        }
    }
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
    fn every_term_is_rejected_in_comments() {
        for term in TERMS.iter().chain(SOURCE_TERMS).flat_map(|(terms, _)| *terms) {
            let wrapped = |marker: &str| term.replace(' ', &format!("\n  {marker} "));
            for (path, text) in [
                ("crates/log/src/a.rs", format!("//! Größe\n//! A {}.", wrapped("//!"))),
                ("crates/log/tests/a.rs", format!("\nf(\"ö\"); // {}", wrapped("//"))),
                ("xtask/src/a.rs", format!("/* a\n{term} */")),
                ("crates/admin/web/a.js", format!("/**\n * {}\n */", wrapped("*"))),
                ("crates/admin/web/a.js", format!("\nf(\"ö\\\"\"); // {term}")),
                ("compat/a.py", format!("a = 'ö\\'#'\nb = \"\"  # {}", wrapped("#"))),
                ("compat/a.py", format!("def a():\n    \"\"\"A \"b\" {}.\"\"\"", wrapped(""))),
                ("Cargo.toml", format!("a = \"#\"\n# {}", wrapped("#"))),
            ] {
                assert_eq!(lines(path, &text), [2], "{path}: {text}");
            }
        }
    }

    #[test]
    fn terms_are_rejected_in_identifiers_and_test_names() {
        for (path, text) in [
            ("crates/log/src/a.rs", "// ö\nlet folder = 1;"),
            ("crates/log/src/a.rs", "\nstruct BadAnswer;"),
            ("bench/src/a.rs", "\nconst ANSWER_BYTES_MAX: u8 = 1;"),
            ("crates/log/tests/a.rs", "#[test]\nfn the_in_sync_set_shrinks() {}"),
            ("sql/src/a.rs", "#[cfg(test)]\nmod tests { fn a_nodes_number_is_kept() {} }"),
            ("crates/admin/web/a.js", "f(\"ö\");\nconst answerOf = 1;"),
            ("compat/a.py", "f('ö')\nfolder = node.folder"),
        ] {
            assert_eq!(lines(path, text), [2], "{path}: {text}");
        }
    }

    #[test]
    fn code_spans_longer_words_and_test_data_are_accepted() {
        for (path, text) in [
            ("docs/a.md", "The dashboard, `folder`, [this](door.md), go `x` on\n```\ndoor\n```\n"),
            ("docs/a.md", "Answer the prompt."),
            ("crates/log/src/a.rs", "/// The user `nobody`, and `a\n/// door`.\nfn the_dashboard() {}"),
            ("crates/log/src/a.rs", "fn a() { f(\"in {folder}\", \"unwell\", go, on); }"),
            ("crates/log/src/a.rs", "// Let go\n\n// on a timeout."),
            ("crates/log/src/a.rs", "#[cfg(test)]\nmod tests { const A: &str = \"a door\"; }"),
            ("crates/log/tests/a.rs", "const A: &str = \"a door // folder\";"),
            ("crates/admin/web/a.js", "const onKeyboard = f(\"nobody\", 2 * theHeight);"),
            ("compat/a.py", "def a(zk_door): Node(folder=b.folder, c='# door', d=\"\"\"\ndoor\"\"\")"),
        ] {
            assert_eq!(lines(path, text), [0; 0], "{path}: {text}");
        }
    }

    #[test]
    fn older_python_files_are_not_checked() {
        let files =
            [(OLDER_FILES, "compat/a.py\n"), ("compat/a.py", "# A door."), ("compat/b.py", "# A door.")];
        let violations =
            check(&files.map(|(path, text)| File { path: path.to_owned(), text: text.to_owned() }));
        assert_eq!(violations.iter().map(|it| it.path.as_str()).collect::<Vec<_>>(), ["compat/b.py"]);
    }
}
