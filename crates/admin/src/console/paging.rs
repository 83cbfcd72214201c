//! A page of a list.
use serde::Deserialize;

/// How many rows a page has.
pub(super) const ROWS: usize = 50;

/// What a call asks that asks nothing.
#[derive(Deserialize)]
pub(super) struct Nothing {}

/// Which part of a list somebody wants.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Paging {
    /// A part of the names, in any case.
    search: String,
    /// How many rows come before the page.
    skip: usize,
}

impl Paging {
    pub(super) fn finds(&self, name: &str) -> bool {
        contains(name.as_bytes(), self.search.as_bytes())
    }

    /// The rows of the page.
    pub(super) fn of<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        let rest = all.get(self.skip..).unwrap_or_default();
        &rest[..rest.len().min(ROWS)]
    }
}

/// Whether something stands in a text; ASCII letters count in either case.
pub(super) fn contains(text: &[u8], part: &[u8]) -> bool {
    part.is_empty() || text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part))
}
