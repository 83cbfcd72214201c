//! Rows as JSON objects.
//!
//! Invariant: every column stands in its object, NULL too. Times are RFC 3339 in UTC, and bytes are hexadecimal digits.
use crate::json::plain_length;
use arrow::array::{Array, ArrayRef, AsArray as _, StringArray, TimestampMillisecondArray};
use arrow::datatypes::{Field, FieldRef, TimestampMillisecondType};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use std::io::Write as _;
use std::sync::{Arc, LazyLock};

const DAY_MS: i64 = 86_400_000;

static OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(|| {
    EncoderOptions::default()
        .with_timestamp_format("%Y-%m-%dT%H:%M:%S%.fZ".to_owned())
        .with_encoder_factory(Arc::new(Quick))
});
/// What the encoders of Arrow ask for, and look at only to choose a custom one.
static ANY_FIELD: LazyLock<FieldRef> =
    LazyLock::new(|| Arc::new(Field::new("", arrow::datatypes::DataType::Null, true)));

/// Writes the rows of some columns.
pub struct Objects<'a> {
    /// Each column with what stands before its value.
    columns: Vec<(String, NullableEncoder<'a>)>,
}

impl<'a> Objects<'a> {
    /// A writer of columns with these names.
    ///
    /// # Errors
    /// One has a type that JSON can't hold.
    pub fn new<'b>(
        columns: impl Iterator<Item = (&'b String, &'a ArrayRef)>,
    ) -> Result<Objects<'a>, ArrowError> {
        let column = |(place, (name, array)): (usize, (&String, &'a ArrayRef))| {
            let before =
                format!("{}{}:", if place == 0 { "" } else { "," }, serde_json::Value::from(&**name));
            Ok((before, make_encoder(&ANY_FIELD, array, &OPTIONS)?))
        };
        Ok(Objects { columns: columns.enumerate().map(column).collect::<Result<_, ArrowError>>()? })
    }

    /// Appends a row.
    pub fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        for (before, encoder) in &mut self.columns {
            out.extend_from_slice(before.as_bytes());
            if encoder.is_null(row) { out.extend_from_slice(b"null") } else { encoder.encode(row, out) }
        }
        out.push(b'}');
    }

    /// The values of a row for people: strings without quotes, and none for NULL.
    pub fn texts(&mut self, row: usize) -> Vec<Option<String>> {
        let text = |(_, encoder): &mut (String, NullableEncoder<'_>)| {
            let mut json = Vec::new();
            (!encoder.is_null(row)).then(|| encoder.encode(row, &mut json))?;
            crate::json::unquoted(&String::from_utf8_lossy(&json)).map(String::from)
        };
        self.columns.iter_mut().map(text).collect()
    }
}

/// Encoders of the two types that Arrow's own take longest for.
#[derive(Debug)]
struct Quick;

impl EncoderFactory for Quick {
    fn make_default_encoder<'a>(
        &self,
        _: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let encoder: Box<dyn Encoder> =
            match (array.as_string_opt(), array.as_primitive_opt::<TimestampMillisecondType>()) {
                (Some(texts), _) => Box::new(Texts(texts)),
                (_, Some(times)) => Box::new(Times { times, day: None, date: None }),
                _ => return Ok(None),
            };
        Ok(Some(NullableEncoder::new(encoder, array.nulls().cloned())))
    }
}

struct Texts<'a>(&'a StringArray);

impl Encoder for Texts<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let text = self.0.value(row);
        if plain_length(text.as_bytes()) < text.len() {
            return serde_json::to_writer(out, text).expect("memory takes it");
        }
        out.push(b'"');
        out.extend_from_slice(text.as_bytes());
        out.push(b'"');
    }
}

/// Rows that follow each other are mostly of one day, whose date is kept.
struct Times<'a> {
    times: &'a TimestampMillisecondArray,
    day: Option<i64>,
    date: Option<String>,
}

impl Encoder for Times<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let time = self.times.value(row);
        let (day, ms) = (time.div_euclid(DAY_MS), time.rem_euclid(DAY_MS));
        if self.day.replace(day) != Some(day) {
            self.date = timestamp_ms_to_datetime(time).map(|it| format!("\"{}T", it.date()));
        }
        // A time that no calendar has stays the number that it is.
        let Some(date) = &self.date else { return write!(out, "{time}").expect("memory takes it") };
        let digit = |unit: i64, count: i64| b'0' + (ms / unit % count) as u8;
        let hour = ms / 3_600_000;
        out.extend_from_slice(date.as_bytes());
        out.extend_from_slice(&[b'0' + (hour / 10) as u8, b'0' + (hour % 10) as u8, b':']);
        out.extend_from_slice(&[
            digit(600_000, 6),
            digit(60_000, 10),
            b':',
            digit(10_000, 6),
            digit(1000, 10),
        ]);
        if ms % 1000 != 0 {
            out.extend_from_slice(&[b'.', digit(100, 10), digit(10, 10), digit(1, 10)]);
        }
        out.extend_from_slice(b"Z\"");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::TimestampMicrosecondArray;

    #[test]
    fn times_are_written_as_arrow_writes_them() {
        let times: Vec<i64> = (-2000..2000).map(|step| step * 9_876_543).chain([1000, 86_399_999]).collect();
        let finer: ArrayRef =
            Arc::new(times.iter().map(|ms| Some(ms * 1000)).collect::<TimestampMicrosecondArray>());
        let (ours, name): (ArrayRef, _) = (Arc::new(TimestampMillisecondArray::from(times)), String::new());
        let mut objects = Objects::new([(&name, &ours), (&name, &finer)].into_iter()).expect("encoders");
        for row in 0..ours.len() {
            let texts = objects.texts(row);
            assert_eq!(texts[0], texts[1]);
        }
    }
}
