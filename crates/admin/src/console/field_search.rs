//! Compares one field of a JSON value with a search text.
//!
//! Invariant: the value is never built in memory, where it would take many times its size. Values of any size are therefore searched.
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::fmt;

/// A field path, such as `order.items.0.id`, and the expected value as text or as JSON.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(from = "(String, String)")]
pub(super) struct FieldFilter {
    path: String,
    text: String,
    json: Option<Value>,
}

impl From<(String, String)> for FieldFilter {
    fn from((path, text): (String, String)) -> FieldFilter {
        FieldFilter { path, json: serde_json::from_str(&text).ok(), text }
    }
}

impl FieldFilter {
    pub(super) fn matches(&self, value: &[u8]) -> bool {
        let search = Search { path: Some(&self.path), text: Some(&self.text), json: self.json.as_ref() };
        search.deserialize(&mut serde_json::Deserializer::from_slice(value)).unwrap_or(false)
    }
}

/// What the parser's next value must contain.
#[derive(Clone, Copy)]
struct Search<'a> {
    /// The rest of the path; `None` at the field itself.
    path: Option<&'a str>,
    text: Option<&'a str>,
    json: Option<&'a Value>,
}

impl<'a> Search<'a> {
    /// The value that the parser's next one must equal.
    fn expected(self) -> Option<&'a Value> {
        self.json.filter(|_| self.path.is_none())
    }

    /// The search within a member, unless that cannot match. `expected` is the same member of the expected value.
    fn within(self, name: &str, expected: Option<&'a Value>) -> Option<Search<'a>> {
        let Some(path) = self.path else {
            return Some(Search { path: None, text: None, json: Some(expected?) });
        };
        // A name may contain dots itself.
        match path.strip_prefix(name)? {
            "" => Some(Search { path: None, ..self }),
            rest => Some(Search { path: Some(rest.strip_prefix('.')?), ..self }),
        }
    }

    /// The result for an object or array. `expected_count` is the size of the expected value, if it is of the same kind.
    fn result(self, matched: usize, count: usize, expected_count: Option<usize>) -> bool {
        if self.path.is_some() { matched > 0 } else { matched == count && expected_count == Some(count) }
    }

    /// Integers are compared exactly, and other numbers by their value.
    fn is_number(self, number: Value) -> bool {
        self.expected().is_some_and(|expected| match expected.is_f64() || number.is_f64() {
            true => expected.as_f64() == number.as_f64(),
            false => *expected == number,
        })
    }
}

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(self.expected().is_some_and(Value::is_null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<bool, E> {
        Ok(self.expected().and_then(Value::as_bool) == Some(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<bool, E> {
        Ok(self.is_number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<bool, E> {
        Ok(self.is_number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<bool, E> {
        Ok(self.is_number(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<bool, E> {
        Ok((self.path.is_none() && self.text == Some(value))
            || self.expected().and_then(Value::as_str) == Some(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let (expected, mut digits) = (self.expected().and_then(Value::as_array), itoa::Buffer::new());
        let (mut matched, mut count) = (0, 0);
        while let Some(is_match) =
            match self.within(digits.format(count), expected.and_then(|it| it.get(count))) {
                Some(search) => items.next_element_seed(search)?,
                None => items.next_element::<IgnoredAny>()?.map(|_| false),
            }
        {
            matched += usize::from(is_match);
            count += 1;
        }
        Ok(self.result(matched, count, expected.map(Vec::len)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<bool, A::Error> {
        let (expected, mut matched, mut count) = (self.expected().and_then(Value::as_object), 0, 0);
        while let Some(name) = members.next_key::<String>()? {
            matched += usize::from(match self.within(&name, expected.and_then(|it| it.get(&name))) {
                Some(search) => members.next_value_seed(search)?,
                None => members.next_value::<IgnoredAny>().map(|_| false)?,
            });
            count += 1;
        }
        Ok(self.result(matched, count, expected.map(|it| it.len())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_by_its_path_and_compared_as_text_or_json() {
        let value = br#"{"order":{"items":[{"id":7,"name":"tea"}]},"paid":true,"price":10.0,"a.b":null,"big":9007199254740993}"#;
        for (path, wanted, is_there) in [
            ("order.items.0.id", "7", true),
            ("order.items.0.id", "7.0", true),
            ("order.items.0.name", "tea", true),
            ("order.items.0.name", r#""tea""#, true),
            ("order.items", r#"[{"name":"tea","id":7}]"#, true),
            ("paid", "true", true),
            ("price", "10", true),
            ("a.b", "null", true),
            ("big", "9007199254740992", false),
            ("order.items", r#"[{"id":7}]"#, false),
            ("order.items", "[]", false),
            ("order.items.0.id", "70", false),
            ("order.items.0.name.x", "tea", false),
            ("order.items.1.id", "7", false),
        ] {
            assert_eq!(
                FieldFilter::from((path.to_owned(), wanted.to_owned())).matches(value),
                is_there,
                "{path}={wanted}"
            );
        }
    }
}
