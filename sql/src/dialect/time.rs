//! Event time, window assignment and PostgreSQL's format patterns.
use super::coercion::type_of;
use super::functions::{Label, call};
use super::json::{self, Mismatch};
use datafusion::arrow::array::{ArrayRef, AsArray as _, ListArray, StringArray, TimestampMillisecondArray};
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit, TimestampMillisecondType};
use datafusion::common::{DFSchema, Result, exec_err, plan_err};
use datafusion::logical_expr::{Expr, lit};
use rows::{Epoch, Kind};
use std::sync::Arc;

/// The internal functions that compute window bounds. Their arguments start with a time and a length in milliseconds.
pub(crate) const TUMBLE: &str = "$tumble";
pub(crate) const HOP: &str = "$hop";
pub(crate) const SESSION: &str = "$session";
pub(crate) const END: &str = "$window_end";
/// The internal function that converts a time to milliseconds.
pub(crate) const MILLIS: &str = "$millis";

pub(super) const INSTANT: Kind = Kind::Instant { epoch: Epoch::Milliseconds, zoned: true };
const TIME: DataType = DataType::Timestamp(TimeUnit::Millisecond, None);

/// Rounds down to milliseconds. Numbers are milliseconds already.
fn to_millis(times: &ArrayRef) -> Result<TimestampMillisecondArray> {
    let counts = cast(times, &DataType::Int64)?;
    let counts = counts.as_primitive::<Int64Type>();
    Ok(match times.data_type() {
        DataType::Date32 => counts.unary(|it| it.saturating_mul(86_400_000)),
        DataType::Timestamp(TimeUnit::Second, _) => counts.unary(|it| it.saturating_mul(1000)),
        DataType::Timestamp(TimeUnit::Microsecond, _) => counts.unary(|it| it.div_euclid(1000)),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => counts.unary(|it| it.div_euclid(1_000_000)),
        _ => counts.reinterpret_cast(),
    })
}

/// Passes a time that comes from a number, and warns if its year is implausible.
pub(super) fn plausible(time: Expr, data_type: DataType) -> Expr {
    let subject = json::subject(&time);
    call("$plausible", Label::Hidden, vec![time], data_type, move |it| {
        let times = to_millis(&it[0])?;
        [min(&times), max(&times)]
            .into_iter()
            .flatten()
            .for_each(|ms| rows::warnings::check_epoch(&subject, ms));
        Ok(it[0].clone())
    })
}

/// An event time in milliseconds.
pub(crate) fn millis(time: Expr, schema: &DFSchema) -> Result<Expr> {
    let time = match type_of(&time, schema) {
        DataType::Timestamp(..) | DataType::Date32 => time,
        DataType::LargeBinary | DataType::Utf8 | DataType::Utf8View => {
            json::convert(json::wrap(time), INSTANT, Mismatch::Fail)
        }
        number if number.is_numeric() => plausible(time, number),
        other => return plan_err!("{} is {}, not a time", json::subject(&time), Kind::of(&other)),
    };
    Ok(call(MILLIS, Label::Hidden, vec![time], TIME, |it| Ok(Arc::new(to_millis(&it[0])?))))
}

fn bound(name: &str, time: Expr, size: i64, compute: impl Fn(i64) -> i64 + Send + Sync + 'static) -> Expr {
    call(name, Label::Call, vec![time, lit(size)], TIME, move |it| {
        Ok(Arc::new(
            it[0].as_primitive::<TimestampMillisecondType>().unary::<_, TimestampMillisecondType>(&compute),
        ))
    })
}

pub(super) fn tumble_start(time: Expr, size: i64) -> Expr {
    bound(TUMBLE, time, size, move |it| it.saturating_sub(it.rem_euclid(size)))
}

/// The start of a row's own session, before the aggregation merges overlapping ones.
pub(super) fn session_start(time: Expr, gap: i64) -> Expr {
    bound(SESSION, time, gap, |it| it)
}

pub(super) fn window_end(start: Expr, size: i64) -> Expr {
    bound(END, start, size, move |it| it.saturating_add(size))
}

/// Adds milliseconds to an event time.
pub(crate) fn shift(time: Expr, ms: i64) -> Expr {
    bound("$shift", time, ms, move |it| it.saturating_add(ms))
}

/// The starts of all windows that contain a time, as an array.
pub(super) fn hop_starts(time: Expr, size: i64, slide: i64) -> Expr {
    call(HOP, Label::Call, vec![time, lit(size), lit(slide)], DataType::new_list(TIME, true), move |it| {
        let starts = |time: i64| {
            (time.rem_euclid(slide)..size).step_by(slide as usize).map(move |age| time.checked_sub(age))
        };
        let lists = it[0].as_primitive::<TimestampMillisecondType>().iter().map(|time| time.map(starts));
        Ok(Arc::new(ListArray::from_iter_primitive::<TimestampMillisecondType, _, _>(lists)))
    })
}

/// Translates a PostgreSQL format to strftime's. A format that contains `%` is left as it is.
pub(super) fn format(pattern: Expr) -> Expr {
    call("$format", Label::Hidden, vec![pattern], DataType::Utf8, |it| {
        let patterns = cast(&it[0], &DataType::Utf8)?;
        let formats = patterns.as_string::<i32>().iter().map(|it| it.map(strftime).transpose());
        Ok(Arc::new(formats.collect::<Result<StringArray>>()?))
    })
}

fn strftime(pattern: &str) -> Result<String> {
    const NAMES: &str = "FMMonth=%B Month=%B Mon=%b FMDay=%A Day=%A Dy=%a AM=%p PM=%p am=%P pm=%P";
    const NUMBERS: &str = "YYYY=%Y IYYY=%G YY=%y MM=%m DDD=%j DD=%d HH24=%H HH12=%I HH=%I MI=%M SS=%S MS=%3f US=%6f FF3=%3f FF6=%6f \
                           IW=%V ID=%u Q=%q FMMM=%-m FMDD=%-d FMHH24=%-H FMHH12=%-I TZH:TZM=%:z OF=%:::z TZ=UTC T=T Z=Z";
    if pattern.contains('%') {
        return Ok(pattern.to_owned());
    }
    let pairs = |table: &'static str| table.split(' ').filter_map(|it| it.split_once('='));
    let (mut rest, mut format) = (pattern, String::new());
    while let Some(first) = rest.chars().next() {
        let quoted = rest.strip_prefix('"').and_then(|it| it.split_once('"'));
        let name = pairs(NAMES).find(|(it, _)| rest.starts_with(it));
        let known = name.or_else(|| {
            pairs(NUMBERS)
                .find(|(it, _)| rest.get(..it.len()).is_some_and(|start| start.eq_ignore_ascii_case(it)))
        });
        let (part, more) = match quoted.or(known.map(|(it, part)| (part, &rest[it.len()..]))) {
            Some(found) => found,
            None if first.is_ascii_alphabetic() => {
                return exec_err!(
                    "the time format '{pattern}' is not supported at '{rest}'; put literal text in double quotes"
                );
            }
            None => rest.split_at(first.len_utf8()),
        };
        format += part;
        rest = more;
    }
    Ok(format)
}
