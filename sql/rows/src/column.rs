//! Collects the values of one field.
//!
//! Invariant: every push adds exactly one value, NULL if the text doesn't match the type, so that all columns stay aligned.
use crate::layout::{self, Epoch, Field, Kind};
use crate::warnings::{check_epoch, warn};
use crate::{Number, json, variant};
use arrow::array::{
    ArrayRef, BooleanBuilder, Date32Builder, Decimal128Builder, Float64Builder, Int64Builder,
    LargeBinaryBuilder, ListArray, MapArray, NullBufferBuilder, StringBuilder, StructArray,
    TimestampMicrosecondBuilder, TimestampMillisecondBuilder,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::kernels::cast_utils::Parser as _;
use arrow::datatypes::{self, Date32Type, TimestampMillisecondType};
use arrow::error::ArrowError;
use std::sync::{Arc, LazyLock};

pub(crate) struct Column {
    name: String,
    default: Option<String>,
    /// Whether a number with more decimal places than its DECIMAL type is rounded. Otherwise it does not match.
    rounds: bool,
    values: Values,
}

enum Values {
    Boolean(BooleanBuilder),
    Bigint(Int64Builder),
    Double(Float64Builder),
    Decimal(Decimal128Builder, u8, i8),
    Text(StringBuilder),
    Timestamp(TimestampMillisecondBuilder),
    Instant(TimestampMicrosecondBuilder, Epoch),
    Date(Date32Builder),
    Json {
        values: LargeBinaryBuilder,
        buffer: Vec<u8>,
        is_verbatim: bool,
    },
    /// An array, or a map if it has keys.
    List {
        keys: Option<StringBuilder>,
        items: Box<Column>,
        lengths: Vec<usize>,
        nulls: NullBufferBuilder,
    },
    /// An inferred object has one more column than names, for its original text.
    Struct {
        names: Vec<String>,
        columns: Vec<Column>,
        nulls: NullBufferBuilder,
    },
}

impl Column {
    pub(crate) fn new(name: &str, kind: &Kind) -> Column {
        let nulls = NullBufferBuilder::new(0);
        let values = match kind {
            Kind::Boolean => Values::Boolean(BooleanBuilder::new()),
            Kind::Bigint => Values::Bigint(Int64Builder::new()),
            Kind::Double => Values::Double(Float64Builder::new()),
            Kind::Decimal(precision, scale) => Values::Decimal(Decimal128Builder::new(), *precision, *scale),
            Kind::Text => Values::Text(StringBuilder::new()),
            Kind::Timestamp => Values::Timestamp(TimestampMillisecondBuilder::new()),
            Kind::Instant { epoch, .. } => {
                Values::Instant(TimestampMicrosecondBuilder::new().with_data_type(kind.data_type()), *epoch)
            }
            Kind::Date => Values::Date(Date32Builder::new()),
            Kind::Json | Kind::Verbatim => Values::Json {
                values: LargeBinaryBuilder::new(),
                buffer: Vec::new(),
                is_verbatim: *kind == Kind::Verbatim,
            },
            Kind::Array(item) | Kind::Map(item) => Values::List {
                keys: matches!(kind, Kind::Map(_)).then(StringBuilder::new),
                items: Column::new(name, item).into(),
                lengths: Vec::new(),
                nulls,
            },
            Kind::Struct(fields) | Kind::Object(fields) => {
                let original =
                    matches!(kind, Kind::Object(_)).then(|| Column::new(layout::ORIGINAL, &Kind::Verbatim));
                Values::Struct {
                    names: fields.iter().map(|field| field.name.clone()).collect(),
                    columns: fields.iter().map(Column::of).chain(original).collect(),
                    nulls,
                }
            }
        };
        Column { name: name.to_owned(), default: None, rounds: true, values }
    }

    pub(crate) fn without_rounding(mut self) -> Column {
        fn forbid(column: &mut Column) {
            column.rounds = false;
            match &mut column.values {
                Values::List { items, .. } => forbid(items),
                Values::Struct { columns, .. } => columns.iter_mut().for_each(forbid),
                _ => {}
            }
        }
        forbid(&mut self);
        self
    }

    pub(crate) fn of(field: &Field) -> Column {
        Column { default: field.default.clone(), ..Column::new(&field.name, &field.kind) }
    }

    pub(crate) fn push_null(&mut self) {
        match &mut self.values {
            Values::Boolean(values) => values.append_null(),
            Values::Bigint(values) => values.append_null(),
            Values::Double(values) => values.append_null(),
            Values::Decimal(values, ..) => values.append_null(),
            Values::Text(values) => values.append_null(),
            Values::Timestamp(values) => values.append_null(),
            Values::Instant(values, _) => values.append_null(),
            Values::Date(values) => values.append_null(),
            Values::Json { values, .. } => values.append_null(),
            Values::List { lengths, nulls, .. } => {
                lengths.push(0);
                nulls.append_null();
            }
            Values::Struct { columns, nulls, .. } => {
                columns.iter_mut().for_each(Column::push_null);
                nulls.append_null();
            }
        }
    }

    /// Adds a JSON value, or the default for a missing one. Returns false if it, or a part of it, does not match the type.
    pub(crate) fn push_json(&mut self, value: Option<&str>) -> bool {
        match (value, &mut self.values) {
            (None, _) if self.default.is_some() => self.push_json(self.default.clone().as_deref()),
            (None | Some("null"), _) => self.push_text(None),
            (Some(value), Values::Json { values, buffer, is_verbatim }) => {
                if *is_verbatim {
                    buffer.clear();
                    buffer.push(variant::VERBATIM);
                    buffer.extend_from_slice(value.as_bytes());
                } else {
                    variant::encode(value, buffer);
                }
                values.append_value(buffer);
                true
            }
            (Some(value), _) => match json::unquoted(value) {
                Some(text) => self.push_text(Some(&text)),
                None => !self.push_text(None),
            },
        }
    }

    /// The same for text without quotes. Spaces around a value are ignored unless the type is TEXT.
    pub(crate) fn push_text(&mut self, text: Option<&str>) -> bool {
        let fits = text.and_then(|text| self.try_push(text).or_else(|| self.try_push(text.trim())));
        if fits.is_none() {
            self.push_null();
        }
        fits.unwrap_or(text.is_none())
    }

    /// `None` if nothing was added, and otherwise whether all parts match.
    fn try_push(&mut self, text: &str) -> Option<bool> {
        let (name, mut fits) = (&self.name, true);
        match &mut self.values {
            Values::Boolean(values) => values.append_value(boolean(text)?),
            Values::Bigint(values) => values.append_value(integer(text)?),
            Values::Double(values) => values.append_value(double(name, text)?),
            Values::Decimal(values, precision, scale) => {
                values.append_value(decimal(name, text, *precision, *scale, self.rounds)?)
            }
            Values::Text(values) => values.append_value(text),
            Values::Timestamp(values) => {
                let number = integer(text).inspect(|ms| check_epoch(name, *ms));
                values.append_value(number.or_else(|| TimestampMillisecondType::parse(text))?);
            }
            Values::Instant(values, epoch) => {
                let number = || epoch_micros(text, *epoch).inspect(|micros| check_epoch(name, micros / 1000));
                values.append_value(parse_time(text).or_else(number)?);
            }
            Values::Date(values) => {
                let days = text.parse().ok().filter(|days| (-719_162..=2_932_896).contains(days));
                values.append_value(days.or_else(|| Date32Type::parse(text))?);
            }
            Values::Json { .. } => return json::is_valid(text).then(|| self.push_json(Some(text.trim()))),
            Values::List { keys, items, lengths, nulls } => {
                let found: Vec<&str> = match keys {
                    Some(keys) => json::members(text)?
                        .into_iter()
                        .inspect(|it| keys.append_value(&it.0))
                        .map(|it| it.1)
                        .collect(),
                    None => json::items(text)?.into_iter().map(|it| it.get()).collect(),
                };
                found.iter().for_each(|item| fits &= items.push_json(Some(item)));
                lengths.push(found.len());
                nulls.append_non_null();
            }
            Values::Struct { names, columns, nulls } => {
                let mut slots = vec![None; names.len()];
                json::fields(text, names, &mut slots).then_some(())?;
                let slots = slots.into_iter().chain([Some(text.trim())]);
                columns.iter_mut().zip(slots).for_each(|(column, slot)| fits &= column.push_json(slot));
                nulls.append_non_null();
            }
        }
        Some(fits)
    }

    pub(crate) fn finish(self) -> Result<ArrayRef, ArrowError> {
        Ok(match self.values {
            Values::Boolean(mut values) => Arc::new(values.finish()),
            Values::Bigint(mut values) => Arc::new(values.finish()),
            Values::Double(mut values) => Arc::new(values.finish()),
            Values::Decimal(mut values, precision, scale) => {
                Arc::new(values.finish().with_precision_and_scale(precision, scale)?)
            }
            Values::Text(mut values) => Arc::new(values.finish()),
            Values::Timestamp(mut values) => Arc::new(values.finish()),
            Values::Instant(mut values, _) => Arc::new(values.finish()),
            Values::Date(mut values) => Arc::new(values.finish()),
            Values::Json { mut values, .. } => Arc::new(values.finish()),
            Values::List { keys: None, items, lengths, mut nulls } => {
                let items = items.finish()?;
                let item = Arc::new(datatypes::Field::new_list_field(items.data_type().clone(), true));
                Arc::new(ListArray::try_new(
                    item,
                    OffsetBuffer::from_lengths(lengths),
                    items,
                    nulls.finish(),
                )?)
            }
            Values::List { keys: Some(mut keys), items, lengths, mut nulls } => {
                let items = items.finish()?;
                let parts = layout::map_entry(items.data_type().clone());
                let entries =
                    StructArray::try_new(parts.clone(), vec![Arc::new(keys.finish()), items], None)?;
                let entry = Arc::new(datatypes::Field::new_struct("entries", parts, false));
                Arc::new(MapArray::try_new(
                    entry,
                    OffsetBuffer::from_lengths(lengths),
                    entries,
                    nulls.finish(),
                    false,
                )?)
            }
            Values::Struct { columns, mut nulls, .. } => {
                let (count, mut fields, mut arrays) = (nulls.len(), Vec::new(), Vec::new());
                for column in columns {
                    let (name, array) = (column.name.clone(), column.finish()?);
                    fields.push(datatypes::Field::new(name, array.data_type().clone(), true));
                    arrays.push(array);
                }
                Arc::new(StructArray::try_new_with_length(fields.into(), arrays, nulls.finish(), count)?)
            }
        })
    }
}

/// Accepts the spellings that PostgreSQL accepts.
fn boolean(text: &str) -> Option<bool> {
    let is = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    is(["true", "t", "yes", "y", "on", "1"])
        .then_some(true)
        .or_else(|| is(["false", "f", "no", "n", "off", "0"]).then_some(false))
}

/// An integer, also if it is written as `2.0` or `1e3`.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| Number::parse(text).filter(|it| it.scale() == 0)?.scaled(0)?.try_into().ok())
}

fn double(name: &str, text: &str) -> Option<f64> {
    let value: f64 = text.parse().ok()?;
    // The exact test is slow, so it skips small numbers with at most 17 digits, which is how doubles are printed.
    let is_long = text.len() > 18 && text.trim_start_matches(['-', '0', '.']).len() > 18;
    if (is_long || value.abs() >= 1e13) && Number::parse(text).is_some_and(|it| !it.fits_double()) {
        warn("rounded", name, || {
            format!("{name} is rounded to DOUBLE; declare it as DECIMAL to keep values such as {text}")
        });
    }
    Some(value)
}

fn decimal(name: &str, text: &str, precision: u8, scale: i8, rounds: bool) -> Option<i128> {
    let number = Number::parse(text).filter(|it| rounds || it.scale() <= scale.into())?;
    if number.scale() > scale.into() {
        warn("rounded", name, || {
            format!("{name} is rounded to {scale} decimal places in values such as {text}")
        });
    }
    number.scaled(scale.into()).filter(|it| it.unsigned_abs() < 10_u128.saturating_pow(precision.into()))
}

fn epoch_micros(text: &str, epoch: Epoch) -> Option<i64> {
    let scale = match epoch {
        Epoch::Seconds => 6,
        Epoch::Milliseconds => 3,
        Epoch::Microseconds => 0,
        Epoch::Nanoseconds => -3,
    };
    match (text.parse::<i64>(), u32::try_from(scale)) {
        (Ok(count), Ok(scale)) => count.checked_mul(10_i64.pow(scale)),
        _ => Number::parse(text)?.scaled(scale)?.try_into().ok(),
    }
}

/// Parses an ISO 8601 date or time, rounded to microseconds since 1970. A time without an offset is in UTC.
/// The fraction may follow a comma, and an offset may be followed by the name of its zone in brackets (RFC 9557).
pub fn parse_time(text: &str) -> Option<i64> {
    static UTC: LazyLock<arrow::array::timezone::Tz> =
        LazyLock::new(|| layout::UTC.parse().expect("a valid offset"));
    text.as_bytes().get(4).filter(|it| **it == b'-')?;
    let parse = |text: &str| arrow::compute::kernels::cast_utils::string_to_datetime(&*UTC, text).ok();
    let time = parse(text).or_else(|| {
        let has_offset = |time: &&str| time.get(11..).is_some_and(|it| it.contains(['Z', '+', '-']));
        let time = text.strip_suffix(']').and_then(|it| it.split_once('[')).map(|it| it.0).filter(has_offset);
        let mut time = time.unwrap_or(text).replacen(',', ".", 1);
        // Java omits seconds that are zero.
        if time.get(16..).is_some_and(|it| it.starts_with(['Z', '+', '-'])) {
            time.insert_str(16, ":00");
        }
        parse(&time)
    })?;
    Some(time.timestamp_micros() + i64::from(time.timestamp_subsec_nanos() % 1000 >= 500))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatching_value_becomes_one_null_and_is_reported() {
        let inner = Kind::Struct(vec![Field::new("n", Kind::Bigint)]);
        for (kind, value, fits, is_null) in [
            (Kind::Bigint, "2.0", true, false),
            (Kind::Bigint, "\"12\"", true, false),
            (Kind::Bigint, "2.5", false, true),
            (Kind::Bigint, "9223372036854775808", false, true),
            (Kind::Bigint, "null", true, true),
            (Kind::Text, "{\"a\": 1}", true, false),
            (Kind::Text, "\"\\ud800\"", false, true),
            (Kind::Timestamp, "\"2026-01-01T01:00:00+01:00\"", true, false),
            (Kind::Timestamp, "\"soon\"", false, true),
            (Kind::Array(inner.clone().into()), "[{\"n\": 1}, {\"n\": \"x\"}, 3]", false, false),
            (Kind::Bigint, "1.000000000000000001", false, true),
            (Kind::Decimal(4, 2), "99.995", false, true),
            (Kind::Map(Kind::Date.into()), "{\"a\": 20513}", true, false),
            (Kind::Object(Vec::new()), "{\"a\": 1}", true, false),
            (inner, "[1]", false, true),
        ] {
            let mut column = Column::new("x", &kind);
            assert_eq!(column.push_json(Some(value)), fits, "{value}");
            let array = column.finish().expect("a column");
            assert_eq!(
                (array.len(), array.is_null(0), array.data_type()),
                (1, is_null, &kind.data_type()),
                "{value}"
            );
        }
    }
}
