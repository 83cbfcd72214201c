//! Filters, sorts and pages lists.
use super::text_search::contains;
use serde::Deserialize;
use serde_json::{Value, json};
use std::cmp::Reverse;

/// How many rows a page has.
pub(super) const ROWS: usize = 50;

/// A request without parameters.
#[derive(Deserialize)]
pub(super) struct NoParameters {}

/// The requested part of a list.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Paging {
    /// A case-insensitive substring of the names.
    search: String,
    /// How many rows come before the page.
    skip: usize,
    /// The field of the rows to sort by.
    sort: Option<String>,
    descending: bool,
}

impl Paging {
    pub(super) fn finds(&self, name: &str) -> bool {
        contains(name.as_bytes(), &self.search)
    }

    pub(super) fn sorts_by(&self, fields: &[&str]) -> bool {
        self.sort.as_deref().is_some_and(|field| fields.contains(&field))
    }

    /// Sorts items by the requested field of their rows. The sort is stable, and nulls are last in both directions.
    pub(super) fn sort<T>(&self, items: &mut [T], row: impl Fn(&T) -> Value) {
        let Some(field) = &self.sort else { return };
        items.sort_by_cached_key(|item| {
            let key = match &row(item)[field] {
                Value::Null => None,
                // The bits of non-negative floats have the order of their values.
                Value::Number(number) => {
                    Some((number.as_f64().unwrap_or(0.0).to_bits().cast_signed(), String::new()))
                }
                Value::String(text) => Some((0, text.to_lowercase())),
                Value::Array(items) => Some((items.len() as i64, json!(items).to_string())),
                other => Some((0, other.to_string())),
            };
            if self.descending { (false, None, Reverse(key)) } else { (key.is_none(), key, Reverse(None)) }
        });
    }

    /// The rows of the page.
    pub(super) fn of<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        let rest = all.get(self.skip..).unwrap_or_default();
        &rest[..rest.len().min(ROWS)]
    }

    /// Sorts the items, and returns their number and the rows of the page.
    pub(super) fn page<T>(&self, mut items: Vec<T>, row: impl Fn(&T) -> Value) -> Value {
        self.sort(&mut items, &row);
        json!({ "total": items.len(), "rows": self.of(&items).iter().map(row).collect::<Vec<_>>() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_sort_by_value_and_nulls_are_last() {
        for (descending, expected) in [(false, json!([0.5, 9, 10, null])), (true, json!([10, 9, 0.5, null]))]
        {
            let mut items = [json!(10), Value::Null, json!(0.5), json!(9)];
            let paging = Paging { sort: Some("n".to_owned()), descending, ..Paging::default() };
            paging.sort(&mut items, |item| json!({ "n": item }));
            assert_eq!(json!(items), expected);
        }
    }
}
