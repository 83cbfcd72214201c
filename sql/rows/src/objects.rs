//! Rows as JSON objects.
//!
//! Invariant: an object contains every column, even if it is NULL. Times are RFC 3339 in UTC, and bytes are hexadecimal.
use crate::json::{self, plain_length};
use crate::layout::{ORIGINAL, REST};
use crate::variant;
use arrow::array::{Array, ArrayRef, AsArray as _, Float64Array, Int64Array, LargeBinaryArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type, TimeUnit};
use arrow::error::ArrowError;
use arrow::json::writer::{Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder};
use arrow::temporal_conversions::timestamp_s_to_datetime;
use std::io::Write as _;
use std::sync::{Arc, LazyLock};

const DAY_SECONDS: i64 = 86_400;

/// The current options, then those of version 1 jobs.
static OPTIONS: LazyLock<[EncoderOptions; 2]> = LazyLock::new(|| {
    [false, true]
        .map(|is_legacy| EncoderOptions::default().with_encoder_factory(Arc::new(Encoders { is_legacy })))
});
static ARROW_OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(EncoderOptions::default);
/// A placeholder for the field that Arrow's encoders require, and only use to select a custom encoder.
static ANY_FIELD: LazyLock<FieldRef> = LazyLock::new(|| Arc::new(Field::new("", DataType::Null, true)));

/// Writes the rows of some columns.
pub struct Objects<'a> {
    /// Each column with the text that precedes its value.
    columns: Vec<(String, NullableEncoder<'a>)>,
    names: Vec<String>,
    /// Objects whose members are appended to each row.
    rests: Vec<&'a LargeBinaryArray>,
}

impl<'a> Objects<'a> {
    /// A writer of columns with these names. With `is_legacy`, NaN and infinity are null, and zoned times keep their offset.
    pub fn new<'b>(
        columns: impl Iterator<Item = (&'b String, &'a ArrayRef)>,
        is_legacy: bool,
    ) -> Result<Objects<'a>, ArrowError> {
        let mut objects = Objects { columns: Vec::new(), names: Vec::new(), rests: Vec::new() };
        for (name, array) in columns {
            if let Some(rest) = array.as_binary_opt().filter(|_| name.contains(REST)) {
                objects.rests.push(rest);
                continue;
            }
            let prefix = format!(
                "{}{}:",
                if objects.names.is_empty() { "" } else { "," },
                serde_json::Value::from(&**name)
            );
            objects
                .columns
                .push((prefix, make_encoder(&ANY_FIELD, array, &OPTIONS[usize::from(is_legacy)])?));
            objects.names.push(name.clone());
        }
        Ok(objects)
    }

    /// Appends a row.
    pub fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        for (before, encoder) in &mut self.columns {
            out.extend_from_slice(before.as_bytes());
            if encoder.is_null(row) { out.extend_from_slice(b"null") } else { encoder.encode(row, out) }
        }
        for rest in self.rests.iter().filter(|it| it.is_valid(row)).map(|it| variant::to_text(it.value(row)))
        {
            let is_column = |name: &[u8]| self.names.iter().any(|it| it.as_bytes() == name);
            for (name, value) in json::members_except(&rest, is_column).into_iter().flatten() {
                let comma = if out.ends_with(b"{") { "" } else { "," };
                write_one_line(format!("{comma}{}:{value}", serde_json::Value::from(name)).as_bytes(), out);
            }
        }
        out.push(b'}');
    }

    /// The JSON text of one value.
    pub fn value(&mut self, row: usize, column: usize) -> Option<String> {
        let (encoder, mut json) = (&mut self.columns[column].1, Vec::new());
        (!encoder.is_null(row)).then(|| encoder.encode(row, &mut json))?;
        String::from_utf8(json).ok()
    }

    /// The values of a row, with strings unquoted.
    pub fn texts(&mut self, row: usize) -> Vec<Option<String>> {
        (0..self.columns.len())
            .map(|column| json::unquoted(&self.value(row, column)?).map(String::from))
            .collect()
    }
}

/// In JSON text a line break can only be white space.
fn write_one_line(json: &[u8], out: &mut Vec<u8>) {
    out.extend(json.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }));
}

/// Encoders for the types that Arrow does not know, writes differently, or writes slowly.
#[derive(Debug)]
struct Encoders {
    is_legacy: bool,
}

impl EncoderFactory for Encoders {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let encoder: Box<dyn Encoder> = match array.data_type() {
            DataType::Utf8 => Box::new(Texts(array.as_string())),
            DataType::Timestamp(unit, zone) if zone.is_none() || !self.is_legacy => {
                let times = cast(array, &DataType::Int64)?.as_primitive().clone();
                Box::new(Times { times, unit: *unit, day: None, date: None })
            }
            _ if self.is_legacy => return Ok(None),
            DataType::LargeBinary => Box::new(Variants(array.as_binary())),
            DataType::Struct(_) => {
                match array.as_struct().column_by_name(ORIGINAL).and_then(|it| it.as_binary_opt()) {
                    Some(original) => Box::new(Variants(original)),
                    None => return Ok(None),
                }
            }
            DataType::Float32 | DataType::Float64 => {
                let numbers = cast(array, &DataType::Float64)?.as_primitive::<Float64Type>().clone();
                Box::new(Floats { numbers, finite: make_encoder(field, array, &ARROW_OPTIONS)? })
            }
            _ => return Ok(None),
        };
        Ok(Some(NullableEncoder::new(encoder, array.nulls().cloned())))
    }
}

struct Variants<'a>(&'a LargeBinaryArray);

impl Encoder for Variants<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match self.0.value(row) {
            [variant::VERBATIM, json @ ..] => write_one_line(json, out),
            value => out.extend_from_slice(variant::to_text(value).as_bytes()),
        }
    }
}

/// Writes NaN and infinity as strings, as PostgreSQL does.
struct Floats<'a> {
    numbers: Float64Array,
    finite: NullableEncoder<'a>,
}

impl Encoder for Floats<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match self.numbers.value(row) {
            number if number.is_finite() => self.finite.encode(row, out),
            f64::INFINITY => out.extend_from_slice(b"\"Infinity\""),
            f64::NEG_INFINITY => out.extend_from_slice(b"\"-Infinity\""),
            _ => out.extend_from_slice(b"\"NaN\""),
        }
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

/// Formats times. It caches the date, because consecutive rows mostly have the same one.
struct Times {
    times: Int64Array,
    unit: TimeUnit,
    day: Option<i64>,
    date: Option<String>,
}

impl Encoder for Times {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let time = self.times.value(row);
        let split = |per_second: i64| {
            (time.div_euclid(per_second), time.rem_euclid(per_second) * (1_000_000_000 / per_second))
        };
        let (seconds, mut nanos) = match self.unit {
            TimeUnit::Second => split(1),
            TimeUnit::Millisecond => split(1000),
            TimeUnit::Microsecond => split(1_000_000),
            TimeUnit::Nanosecond => split(1_000_000_000),
        };
        let (day, second) = (seconds.div_euclid(DAY_SECONDS), seconds.rem_euclid(DAY_SECONDS));
        if self.day.replace(day) != Some(day) {
            self.date = timestamp_s_to_datetime(seconds).map(|it| format!("\"{}T", it.date()));
        }
        // A time outside the calendar's range is written as a number.
        let Some(date) = &self.date else {
            return write!(out, "{time}").expect("writing to memory cannot fail");
        };
        let digit = |number: i64| b'0' + (number % 10) as u8;
        let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
        out.extend_from_slice(date.as_bytes());
        out.extend_from_slice(&[digit(hour / 10), digit(hour), b':', digit(minute / 10), digit(minute)]);
        out.extend_from_slice(&[b':', digit(second / 10), digit(second)]);
        out.extend((nanos != 0).then_some(b'.'));
        while nanos != 0 {
            out.extend_from_slice(&[
                digit(nanos / 100_000_000),
                digit(nanos / 10_000_000),
                digit(nanos / 1_000_000),
            ]);
            nanos = nanos % 1_000_000 * 1000;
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
        let times = (-2000..2000).map(|step| step * 9_876_543_210).chain([1_000_000, 86_399_999_000]);
        let times: ArrayRef = Arc::new(TimestampMicrosecondArray::from_iter_values(times));
        let mut objects = Objects::new([(&String::new(), &times)].into_iter(), false).expect("encoders");
        for row in 0..times.len() {
            let expected = arrow::util::display::array_value_to_string(&times, row).expect("text");
            assert_eq!(objects.texts(row), [Some(expected + "Z")]);
        }
    }
}
