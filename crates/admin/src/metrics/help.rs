//! The HELP texts of the metrics.
//!
//! Each line of `help.txt` has names separated by commas, a space, and the text. A name may contain one `*`. A line `[PREFIX]` sets the
//! prefix of the names that follow.
use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Default)]
struct Texts {
    exact: HashMap<String, &'static str>,
    /// Prefix, suffix and text.
    patterns: Vec<(String, &'static str, &'static str)>,
}

static TEXTS: LazyLock<Texts> = LazyLock::new(|| {
    let (mut texts, mut prefix) = (Texts::default(), "");
    for line in include_str!("help.txt").lines() {
        let Some((names, text)) = line.split_once(' ') else {
            prefix = line.trim_matches(['[', ']']);
            continue;
        };
        for name in names.split(',') {
            match name.split_once('*') {
                Some((start, end)) => texts.patterns.push((format!("{prefix}{start}"), end, text)),
                None => texts.exact.extend([(format!("{prefix}{name}"), text)]),
            }
        }
    }
    texts
});

/// The description of a metric.
pub(super) fn text(name: &str) -> Option<&'static str> {
    TEXTS.exact.get(name).copied().or_else(|| {
        let mut patterns = TEXTS.patterns.iter();
        patterns
            .find(|(start, end, _)| name.starts_with(start) && name.ends_with(end))
            .map(|(.., text)| *text)
    })
}
