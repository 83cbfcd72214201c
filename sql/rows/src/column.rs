//! Collects the values of one field.
//!
//! Invariant: every push adds exactly one value, NULL where the text doesn't fit, so that the columns of a row stay together.
use crate::json;
use crate::layout::{Field, Kind};
use arrow::array::{
    ArrayRef, BooleanBuilder, Float64Builder, Int64Builder, ListArray, NullBufferBuilder, StringBuilder,
    StructArray, TimestampMillisecondBuilder,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::kernels::cast_utils::Parser as _;
use arrow::datatypes::{self, Fields, TimestampMillisecondType};
use arrow::error::ArrowError;
use std::sync::Arc;

/// Up to here a floating-point number holds every whole one.
const WHOLE_MAX: f64 = (1_u64 << 53) as f64;

pub(crate) enum Column {
    Boolean(BooleanBuilder),
    Bigint(Int64Builder),
    Double(Float64Builder),
    Text(StringBuilder),
    Timestamp(TimestampMillisecondBuilder),
    Array { items: Box<Column>, lengths: Vec<usize>, nulls: NullBufferBuilder },
    Struct { fields: Fields, names: Vec<String>, columns: Vec<Column>, nulls: NullBufferBuilder },
}

impl Column {
    pub(crate) fn new(kind: &Kind) -> Column {
        let nulls = NullBufferBuilder::new(0);
        match kind {
            Kind::Boolean => Column::Boolean(BooleanBuilder::new()),
            Kind::Bigint => Column::Bigint(Int64Builder::new()),
            Kind::Double => Column::Double(Float64Builder::new()),
            Kind::Text => Column::Text(StringBuilder::new()),
            Kind::Timestamp => Column::Timestamp(TimestampMillisecondBuilder::new()),
            Kind::Array(item) => {
                Column::Array { items: Column::new(item).into(), lengths: Vec::new(), nulls }
            }
            Kind::Struct(fields) => Column::Struct {
                fields: fields.iter().map(Field::column).collect(),
                names: fields.iter().map(|field| field.name.clone()).collect(),
                columns: fields.iter().map(|field| Column::new(&field.kind)).collect(),
                nulls,
            },
        }
    }

    pub(crate) fn push_null(&mut self) {
        match self {
            Column::Boolean(values) => values.append_null(),
            Column::Bigint(values) => values.append_null(),
            Column::Double(values) => values.append_null(),
            Column::Text(values) => values.append_null(),
            Column::Timestamp(values) => values.append_null(),
            Column::Array { lengths, nulls, .. } => {
                lengths.push(0);
                nulls.append_null();
            }
            Column::Struct { columns, nulls, .. } => {
                columns.iter_mut().for_each(Column::push_null);
                nulls.append_null();
            }
        }
    }

    /// Adds a JSON value, or NULL for none. False if it, or a part of it, doesn't fit.
    pub(crate) fn push_json(&mut self, value: Option<&str>) -> bool {
        let Some(value) = value.filter(|value| *value != "null") else { return self.push_text(None) };
        match json::unquoted(value) {
            Some(text) => self.push_text(Some(&text)),
            None => !self.push_text(None),
        }
    }

    /// The same for text without quotes.
    pub(crate) fn push_text(&mut self, text: Option<&str>) -> bool {
        let fits = text.and_then(|text| self.try_push(text));
        if fits.is_none() {
            self.push_null();
        }
        fits.unwrap_or(text.is_none())
    }

    /// `None` if nothing was added, and else whether all parts fit.
    fn try_push(&mut self, text: &str) -> Option<bool> {
        let mut fits = true;
        match self {
            Column::Boolean(values) => values.append_value(text.parse().ok()?),
            Column::Bigint(values) => values.append_value(whole(text)?),
            Column::Double(values) => values.append_value(text.parse().ok()?),
            Column::Text(values) => values.append_value(text),
            Column::Timestamp(values) => {
                values.append_value(whole(text).or_else(|| TimestampMillisecondType::parse(text))?);
            }
            Column::Array { items, lengths, nulls } => {
                let found = json::items(text)?;
                found.iter().for_each(|item| fits &= items.push_json(Some(item.get())));
                lengths.push(found.len());
                nulls.append_non_null();
            }
            Column::Struct { names, columns, nulls, .. } => {
                let mut slots = vec![None; names.len()];
                json::fields(text, names, &mut slots).then_some(())?;
                columns.iter_mut().zip(slots).for_each(|(column, slot)| fits &= column.push_json(slot));
                nulls.append_non_null();
            }
        }
        Some(fits)
    }

    pub(crate) fn finish(self) -> Result<ArrayRef, ArrowError> {
        Ok(match self {
            Column::Boolean(mut values) => Arc::new(values.finish()),
            Column::Bigint(mut values) => Arc::new(values.finish()),
            Column::Double(mut values) => Arc::new(values.finish()),
            Column::Text(mut values) => Arc::new(values.finish()),
            Column::Timestamp(mut values) => Arc::new(values.finish()),
            Column::Array { items, lengths, mut nulls } => {
                let items = items.finish()?;
                let item = Arc::new(datatypes::Field::new_list_field(items.data_type().clone(), true));
                Arc::new(ListArray::try_new(
                    item,
                    OffsetBuffer::from_lengths(lengths),
                    items,
                    nulls.finish(),
                )?)
            }
            Column::Struct { fields, columns, mut nulls, .. } => {
                let (count, columns) =
                    (nulls.len(), columns.into_iter().map(Column::finish).collect::<Result<_, _>>()?);
                Arc::new(StructArray::try_new_with_length(fields, columns, nulls.finish(), count)?)
            }
        })
    }
}

/// A whole number, also if it is written as `2.0` or `1e3`.
fn whole(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| {
        let number: f64 = text.parse().ok()?;
        (number.fract() == 0.0 && number.abs() < WHOLE_MAX).then_some(number as i64)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_is_one_null_and_is_told() {
        let inner = Kind::Struct(vec![Field { name: "n".into(), kind: Kind::Bigint }]);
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
            (inner, "[1]", false, true),
        ] {
            let mut column = Column::new(&kind);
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
