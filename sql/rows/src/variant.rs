//! The SQL type JSON: values that carry their own type.
//!
//! A value is a tag byte and a payload in a `LargeBinary` array, which no other SQL type uses. Invariant: byte order is value order
//! (numbers, then strings, then everything else), so DataFusion sorts, groups and joins these values unmodified. Job state contains
//! this encoding.
use crate::column::Column;
use crate::{Kind, Number, Objects, json};
use arrow::array::{Array, ArrayRef, AsArray as _, LargeBinaryArray, LargeBinaryBuilder, StringArray};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::borrow::Cow;
use std::sync::Arc;

/// The Arrow type of JSON columns.
pub const JSON: DataType = DataType::LargeBinary;

const NUMBER: u8 = 1;
const STRING: u8 = 2;
/// JSON text as it was written.
pub(crate) const VERBATIM: u8 = 3;
/// A number that sorts after all other types; see [`with_numbers_last`].
const NUMBER_LAST: u8 = 4;

/// Replaces `out` with the encoding of a JSON text.
pub(crate) fn encode(text: &str, out: &mut Vec<u8>) {
    out.clear();
    if text.starts_with('"')
        && let Some(string) = json::unquoted(text)
    {
        out.push(STRING);
        out.extend_from_slice(string.as_bytes());
    } else if !text.starts_with(['{', '['])
        && let Some(number) = Number::parse(text)
    {
        out.extend([
            NUMBER,
            u8::from(!number.is_negative) + u8::from(!number.is_negative && !number.digits.is_empty()),
        ]);
        let magnitude = (number.exponent ^ i32::MIN).to_be_bytes().into_iter().chain(number.digits.bytes());
        out.extend(magnitude.chain([0]).map(|byte| if number.is_negative { !byte } else { byte }));
    } else {
        out.push(VERBATIM);
        out.extend_from_slice(text.as_bytes());
    }
}

/// The JSON text of a value.
pub fn to_text(value: &[u8]) -> Cow<'_, str> {
    match value {
        [NUMBER | NUMBER_LAST, sign, a, b, c, d, digits @ .., _] => {
            let decode = |byte: &u8| if *sign == 0 { !byte } else { *byte };
            let number = Number {
                is_negative: *sign == 0,
                digits: digits.iter().map(|it| char::from(decode(it) & 0x7f)).collect(),
                exponent: i32::from_be_bytes([a, b, c, d].map(decode)) ^ i32::MIN,
            };
            number.to_string().into()
        }
        [STRING, string @ ..] => serde_json::Value::from(String::from_utf8_lossy(string)).to_string().into(),
        [_, text @ ..] => String::from_utf8_lossy(text),
        [] => "null".into(),
    }
}

/// A JSON column from JSON texts. JSON `null` becomes NULL.
fn collect<T: AsRef<str>>(texts: impl Iterator<Item = Option<T>>) -> ArrayRef {
    let (mut values, mut buffer) = (LargeBinaryBuilder::new(), Vec::new());
    for text in texts {
        let encoded = text.filter(|it| it.as_ref() != "null").map(|it| encode(it.as_ref(), &mut buffer));
        values.append_option(encoded.map(|()| &buffer));
    }
    Arc::new(values.finish())
}

fn texts(values: &dyn Array) -> impl Iterator<Item = Option<Cow<'_, str>>> {
    values.as_binary::<i64>().iter().map(|value| value.map(to_text))
}

/// Converts a column of any type to JSON.
pub fn from_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let mut objects = Objects::new([(&String::new(), column)].into_iter(), false)?;
    Ok(collect((0..column.len()).map(|row| objects.value(row, 0))))
}

/// Parses text as JSON. Invalid text becomes NULL; the first such text is returned.
pub fn parse(column: &StringArray) -> (ArrayRef, Option<String>) {
    let mut invalid = None;
    let parsed = column.iter().map(|text| {
        let text = text.map(|it| json::without_bom(it).trim()).filter(|it| !it.is_empty())?;
        let is_valid = json::is_valid(text);
        invalid = invalid.take().or_else(|| (!is_valid).then(|| text.to_owned()));
        is_valid.then_some(text)
    });
    (collect(parsed), invalid)
}

/// Converts JSON values to a type. Values that do not match become NULL; the first one is returned.
pub fn to_column(
    values: &dyn Array,
    name: &str,
    kind: &Kind,
) -> Result<(ArrayRef, Option<String>), ArrowError> {
    let (mut column, mut invalid) = (Column::new(name, kind), None);
    for text in texts(values) {
        if !column.push_json(text.as_deref()) && invalid.is_none() {
            invalid = text.map(String::from);
        }
    }
    Ok((column.finish()?, invalid))
}

/// Keeps numbers and converts numeric strings. Other values become NULL; the first one is returned.
pub fn numbers(values: &dyn Array) -> (ArrayRef, Option<String>) {
    let mut invalid = None;
    let numbers = texts(values).map(|text| {
        let text = text?;
        let number = json::unquoted(&text).filter(|it| Number::parse(it).is_some()).map(String::from);
        invalid = invalid.take().or_else(|| number.is_none().then(|| text.into_owned()));
        number
    });
    (collect(numbers), invalid)
}

/// Makes numbers sort after the other types, or restores their order. With this, `max` prefers numbers as `min` does.
pub fn with_numbers_last(values: &dyn Array, are_last: bool) -> ArrayRef {
    let retag = |value: &[u8]| match value {
        [NUMBER | NUMBER_LAST, rest @ ..] => [&[if are_last { NUMBER_LAST } else { NUMBER }], rest].concat(),
        other => other.to_vec(),
    };
    Arc::new(values.as_binary::<i64>().iter().map(|it| it.map(retag)).collect::<LargeBinaryArray>())
}

/// A set with one bit for each category that occurs: numbers, strings and other values.
pub fn categories(values: &dyn Array) -> u8 {
    values.as_binary::<i64>().iter().filter_map(|it| it?.first()).fold(0, |set, tag| set | 1 << (tag % 8))
}

/// The member of each object by name, or the element of each array by zero-based index. A negative index counts from the end.
/// A string that contains JSON is parsed.
pub fn get(values: &dyn Array, keys: &StringArray) -> ArrayRef {
    collect(texts(values).zip(keys).map(|(text, key)| {
        let (text, key) = (text?, key?);
        let text = json::unquoted(&text)?;
        let mut member = [None];
        if json::fields(&text, &[key.to_owned()], &mut member) {
            return member[0].map(str::to_owned);
        }
        let (index, items) = (key.parse::<isize>().ok()?, json::items(&text)?);
        let index = usize::try_from(index).ok().or_else(|| items.len().checked_add_signed(index))?;
        Some(items.get(index)?.get().to_owned())
    }))
}

/// The JSON type of each value, as PostgreSQL's `json_typeof` names it.
pub fn type_names(values: &dyn Array) -> ArrayRef {
    let name = |text: Cow<'_, str>| match text.as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        _ => "number",
    };
    Arc::new(texts(values).map(|text| text.map(name)).collect::<StringArray>())
}

/// The member names of a value that is an object.
pub fn member_names(value: &[u8]) -> Vec<String> {
    json::members(&to_text(value)).into_iter().flatten().map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_is_value_order_and_values_round_trip() {
        let texts = [
            "-100",
            "-9.51",
            "-9.5",
            "-0.01",
            "0",
            "0.001",
            "1",
            "1.000000000000000001",
            "9",
            "100",
            "18446744073709551614",
            "18446744073709551615",
            "\"1\"",
            "\"a\\n\"",
            "[1]",
            "false",
            "true",
            "{\"a\": 1.50}",
        ];
        let column = collect(texts.into_iter().map(Some));
        assert!(column.as_binary::<i64>().iter().is_sorted_by(|one, next| one < next));
        assert_eq!(super::texts(&column).flatten().collect::<Vec<_>>(), texts);
    }
}
