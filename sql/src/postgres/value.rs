//! One value in PostgreSQL's text and binary formats.
//!
//! Invariant: no conversion rounds, except that times have microseconds, as in PostgreSQL.
use super::messages::{cells, put_cell};
use super::types::{self, *};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, BufMut as _, BytesMut};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Float64Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    Time64MicrosecondType, TimeUnit,
};
use datafusion::arrow::temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime};
use std::borrow::Cow;

/// PostgreSQL counts from 1 January 2000.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * 86_400_000_000;
/// The signs of a numeric.
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xc000;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    /// Also a decimal or JSON, as its text.
    Text(String),
    Bytes(Vec<u8>),
    /// Days since 1970.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since 1970.
    Timestamp(i64),
    /// Months, days and microseconds.
    Interval(i32, i32, i64),
    Array(Vec<Value>),
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(text.to_owned())
    }
}

/// Clients take a zero byte for the end of a text.
fn text_value(text: &str) -> Value {
    if text.contains('\0') {
        rows::warnings::warn("zero", "", || {
            "PostgreSQL's text has no zero bytes, so they are sent as U+FFFD".to_owned()
        });
    }
    Value::Text(text.replace('\0', "\u{fffd}"))
}

/// Hours, minutes and seconds.
fn clock(micros: i64) -> String {
    let (seconds, fraction) = (micros.unsigned_abs() / 1_000_000, micros.unsigned_abs() % 1_000_000);
    let sign = if micros < 0 { "-" } else { "" };
    let text =
        format!("{sign}{:02}:{:02}:{:02}.{fraction:06}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn float_text(number: f64, oid: u32) -> String {
    match number {
        f64::INFINITY => "Infinity".to_owned(),
        f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ if oid == FLOAT4 => (number as f32).to_string(),
        _ if number != 0.0 && !(1e-4..1e15).contains(&number.abs()) => format!("{number:e}"),
        _ => number.to_string(),
    }
}

/// Writes a decimal in base 10,000.
fn put_numeric(text: &str, out: &mut BytesMut) -> Result<()> {
    let (sign, digits) = text.strip_prefix('-').map_or((0, text), |it| (NEGATIVE, it));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let (before, after) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let padded = format!("{whole:0>before$}{fraction:0<after$}");
    let groups = padded.as_bytes().chunks(4).map(|it| Ok(str::from_utf8(it)?.parse::<i16>()?));
    let groups = groups.collect::<Result<Vec<_>>>()?;
    let start = groups.iter().position(|it| *it != 0).unwrap_or(0);
    let end = groups.iter().rposition(|it| *it != 0).map_or(0, |last| last + 1);
    out.put_i16((end - start) as i16);
    out.put_i16(if end == 0 { 0 } else { (before / 4) as i16 - 1 - start as i16 });
    out.put_u16(sign);
    out.put_i16(fraction.len() as i16);
    groups[start..end].iter().for_each(|it| out.put_i16(*it));
    Ok(())
}

fn numeric_text(mut bytes: &[u8]) -> Result<String> {
    let (count, weight) = (bytes.try_get_u16()?, i32::from(bytes.try_get_i16()?));
    let (sign, scale) = (bytes.try_get_u16()?, usize::from(bytes.try_get_u16()?));
    if sign > NEGATIVE {
        return Ok(match sign {
            NAN => "NaN",
            0xd000 => "Infinity",
            _ => "-Infinity",
        }
        .to_owned());
    }
    let groups = (0..count).map(|_| bytes.try_get_u16()).collect::<Result<Vec<_>, _>>()?;
    ensure!(groups.iter().all(|it| *it < 10_000), "a digit of a numeric is out of range");
    let group =
        |at: i32| format!("{:04}", usize::try_from(at).ok().and_then(|at| groups.get(at)).unwrap_or(&0));
    let whole: String = (0..=weight).map(group).collect();
    let whole = Some(whole.trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
    let fraction: String = (weight + 1..).take(scale.div_ceil(4)).map(group).collect();
    let (sign, point) = (if sign == NEGATIVE { "-" } else { "" }, if scale > 0 { "." } else { "" });
    Ok(format!("{sign}{whole}{point}{}", &fraction[..scale]))
}

/// The elements of a one-dimensional array in text, such as `{a,"b c",NULL}`.
pub(super) fn split_array(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let (mut items, mut item, mut is_open, mut was_quoted) = (Vec::new(), String::new(), false, false);
    let mut chars = inner.chars().chain((!inner.trim().is_empty()).then_some(','));
    while let Some(next) = chars.next() {
        match next {
            '\\' => item.push(chars.next()?),
            '"' => (is_open, was_quoted) = (!is_open, true),
            '{' | '}' if !is_open => return None,
            ' ' if !is_open && (was_quoted || item.is_empty()) => {}
            ',' if !is_open => {
                let (text, is_literal) = (std::mem::take(&mut item), std::mem::take(&mut was_quoted));
                let plain =
                    Some(text.trim_end()).filter(|it| !it.eq_ignore_ascii_case("NULL")).map(str::to_owned);
                items.push(if is_literal { Some(text) } else { plain });
            }
            other => item.push(other),
        }
    }
    (!is_open).then_some(items)
}

impl Value {
    /// The values of a column, for its type in [`types::of`].
    pub(super) fn all_of(column: &ArrayRef) -> Result<Vec<Value>> {
        fn values<T>(all: impl IntoIterator<Item = Option<T>>, make: impl Fn(T) -> Value) -> Vec<Value> {
            all.into_iter().map(|it| it.map_or(Value::Null, &make)).collect()
        }
        let cast = |to: DataType| {
            cast_with_options(column, &to, &CastOptions { safe: false, ..CastOptions::default() })
        };
        Ok(match (column.data_type(), types::of(column.data_type())) {
            (DataType::Dictionary(_, plain), _) => Value::all_of(&cast((**plain).clone())?)?,
            (_, JSON) => {
                let mut objects = rows::Objects::new([(&String::new(), column)].into_iter(), false)?;
                values((0..column.len()).map(|row| objects.value(row, 0)), Value::Text)
            }
            (DataType::List(_), _) => {
                let lists =
                    column.as_list::<i32>().iter().map(|it| it.map(|it| Value::all_of(&it)).transpose());
                values(lists.collect::<Result<Vec<_>>>()?, Value::Array)
            }
            (DataType::Timestamp(_, zone), _) => {
                let micros = cast(DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))?;
                let micros = datafusion::arrow::compute::cast(&micros, &DataType::Int64)?;
                values(micros.as_primitive::<Int64Type>(), Value::Timestamp)
            }
            (_, BOOL) => values(column.as_boolean(), Value::Bool),
            (_, INT8) => values(cast(DataType::Int64)?.as_primitive::<Int64Type>(), Value::Int),
            (_, FLOAT4 | FLOAT8) => {
                values(cast(DataType::Float64)?.as_primitive::<Float64Type>(), Value::Float)
            }
            (_, BYTEA) => values(cast(DataType::Binary)?.as_binary::<i32>(), |it| Value::Bytes(it.to_vec())),
            (_, DATE) => values(cast(DataType::Date32)?.as_primitive::<Date32Type>(), Value::Date),
            (_, TIME) => values(
                cast(DataType::Time64(TimeUnit::Microsecond))?.as_primitive::<Time64MicrosecondType>(),
                Value::Time,
            ),
            (_, INTERVAL) => {
                let spans = cast(DataType::Interval(IntervalUnit::MonthDayNano))?;
                values(spans.as_primitive::<IntervalMonthDayNanoType>(), |it| {
                    Value::Interval(it.months, it.days, it.nanoseconds / 1000)
                })
            }
            _ => values(cast(DataType::Utf8)?.as_string::<i32>(), text_value),
        })
    }

    /// The text format of a value that is not NULL.
    pub(super) fn text(&self, oid: u32) -> Result<Cow<'_, str>> {
        let out_of_range = "a date is out of range";
        Ok(Cow::Owned(match self {
            Value::Null => return Ok("NULL".into()),
            Value::Text(text) => return Ok(text.into()),
            Value::Bool(it) => return Ok(if *it { "t" } else { "f" }.into()),
            Value::Int(number) => number.to_string(),
            Value::Float(number) => float_text(*number, oid),
            Value::Bytes(bytes) => format!("\\x{}", hex::encode(bytes)),
            Value::Date(days) => date32_to_datetime(*days).context(out_of_range)?.date().to_string(),
            Value::Time(micros) => clock(*micros),
            Value::Timestamp(micros) => {
                let date = timestamp_us_to_datetime(*micros).context(out_of_range)?.date();
                format!(
                    "{date} {}{}",
                    clock(micros.rem_euclid(86_400_000_000)),
                    if oid == TIMESTAMPTZ { "+00" } else { "" }
                )
            }
            Value::Interval(months, days, micros) => {
                let parts = [(months, "mons"), (days, "days")].into_iter().filter(|it| *it.0 != 0);
                parts.map(|(count, unit)| format!("{count} {unit} ")).chain([clock(*micros)]).collect()
            }
            Value::Array(items) => {
                let oid = types::element(oid).map_or(TEXT, |it| it.oid);
                let texts = items.iter().map(|item| {
                    let text = item.text(oid)?;
                    let is_plain = text.bytes().all(|it| it.is_ascii_alphanumeric() || b"+-._".contains(&it));
                    Ok(
                        match *item == Value::Null
                            || (is_plain && !text.is_empty() && !text.eq_ignore_ascii_case("NULL"))
                        {
                            true => text.into_owned(),
                            false => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
                        },
                    )
                });
                format!("{{{}}}", texts.collect::<Result<Vec<_>>>()?.join(","))
            }
        }))
    }

    /// Appends the binary format of a value that is not NULL.
    pub(super) fn put_binary(&self, oid: u32, out: &mut BytesMut) -> Result<()> {
        match self {
            _ if oid == TEXT => out.put_slice(self.text(oid)?.as_bytes()),
            Value::Null => {}
            Value::Bool(it) => out.put_u8((*it).into()),
            Value::Int(number) | Value::Time(number) => out.put_i64(*number),
            Value::Float(number) if oid == FLOAT4 => out.put_f32(*number as f32),
            Value::Float(number) => out.put_f64(*number),
            Value::Text(text) if oid == NUMERIC => put_numeric(text, out)?,
            Value::Text(text) => out.put_slice(text.as_bytes()),
            Value::Bytes(bytes) => out.put_slice(bytes),
            Value::Date(days) => out.put_i32(days.saturating_sub(EPOCH_DAYS)),
            Value::Timestamp(micros) => out.put_i64(micros.saturating_sub(EPOCH_MICROS)),
            Value::Interval(months, days, micros) => {
                out.put_i64(*micros);
                out.put_i32(*days);
                out.put_i32(*months);
            }
            Value::Array(items) => {
                let oid = types::element(oid).map_or(TEXT, |it| it.oid);
                // The dimensions, whether there are NULLs, the element type, and the length and first index of each dimension.
                out.put_i32((!items.is_empty()).into());
                out.put_i32(items.contains(&Value::Null).into());
                out.put_u32(oid);
                if !items.is_empty() {
                    out.put_i32(items.len().try_into()?);
                    out.put_i32(1);
                }
                items.iter().try_for_each(|it| put_cell(it, oid, true, out))?;
            }
        }
        Ok(())
    }

    pub(super) fn from_binary(oid: u32, mut bytes: &[u8]) -> Result<Value> {
        let size = types::size(oid);
        ensure!(
            size < 0 || oid == NAME || bytes.len() == size as usize,
            "it has {} bytes instead of {size}",
            bytes.len()
        );
        Ok(match oid {
            BOOL => Value::Bool(bytes.get_u8() != 0),
            INT2 | INT4 | INT8 => Value::Int(bytes.get_int(bytes.len())),
            OID => Value::Int(bytes.get_u32().into()),
            FLOAT4 => Value::Float(bytes.get_f32().into()),
            FLOAT8 => Value::Float(bytes.get_f64()),
            NUMERIC => Value::Text(numeric_text(bytes)?),
            BYTEA => Value::Bytes(bytes.to_vec()),
            DATE => Value::Date(bytes.get_i32().saturating_add(EPOCH_DAYS)),
            TIME => Value::Time(bytes.get_i64()),
            TIMESTAMP | TIMESTAMPTZ => Value::Timestamp(bytes.get_i64().saturating_add(EPOCH_MICROS)),
            INTERVAL => {
                let (micros, days) = (bytes.get_i64(), bytes.get_i32());
                Value::Interval(bytes.get_i32(), days, micros)
            }
            UUID => {
                Value::Text([0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part])).join("-"))
            }
            // The first byte is a version.
            JSONB => str::from_utf8(bytes.get(1..).unwrap_or_default())?.into(),
            _ if oid == JSON || types::is_text(oid) => str::from_utf8(bytes)?.into(),
            _ => {
                let element =
                    types::element(oid).with_context(|| format!("the type {oid} is not supported"))?;
                let (dimensions, _flags_and_type) = (bytes.try_get_i32()?, bytes.try_get_u64()?);
                let length = match dimensions {
                    0 => 0,
                    1 => bytes.try_get_u64()? >> 32,
                    _ => bail!("an array can have only one dimension"),
                };
                let items = cells(bytes)
                    .map(|it| it.map_or(Ok(Value::Null), |it| Value::from_binary(element.oid, it)));
                let items = items.collect::<Result<Vec<_>>>()?;
                ensure!(items.len() as u64 == length, "the array is malformed");
                Value::Array(items)
            }
        })
    }

    /// Parses the text format. Times and fractional numbers remain text, which a query casts.
    pub(super) fn from_text(oid: u32, text: &str) -> Result<Value> {
        Ok(match oid {
            INT2 | INT4 | INT8 | OID => Value::Int(text.trim().parse()?),
            BOOL => match text.trim().to_ascii_lowercase().as_str() {
                "t" | "true" | "1" | "on" | "y" | "yes" => Value::Bool(true),
                "f" | "false" | "0" | "off" | "n" | "no" => Value::Bool(false),
                _ => bail!("it is neither true nor false"),
            },
            BYTEA => {
                let digits = text
                    .strip_prefix("\\x")
                    .filter(|it| it.len() % 2 == 0)
                    .context("bytes must be in hex format")?;
                Value::Bytes(hex::decode(digits)?)
            }
            _ => match types::element(oid) {
                Some(element) => {
                    let items = split_array(text).context("it is not an array of one dimension")?;
                    let items = items.iter().map(|it| {
                        it.as_ref().map_or(Ok(Value::Null), |it| Value::from_text(element.oid, it))
                    });
                    Value::Array(items.collect::<Result<_>>()?)
                }
                None => text.into(),
            },
        })
    }
}
