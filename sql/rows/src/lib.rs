//! Records to rows and back: every loop that runs once for each record of a query. It knows nothing of SQL or of the network, so it is
//! small enough to be optimized in every build.
//!
//! In: [`Decoder`] makes columns of record batches, by a [`Layout`] that was declared or that [`guess()`] has found; `json`, `csv` and
//! [`avro`] are the formats, `column` collects values. Kept: [`Latest`] record of each key, [`Groups`] of aggregates, the [`Index`] of a
//! join, all made of [`Cell`]s. Out: [`Objects`] writes rows as JSON, [`Sink`] as records into an [`Outbox`].
//!
//! Invariant: what a record holds never ends a decoding. A value that doesn't fit its column is NULL, and a [`Fault`] says so.
pub mod avro;
mod cell;
mod column;
mod csv;
mod decoder;
mod groups;
mod guess;
mod index;
mod json;
mod latest;
mod layout;
mod objects;
mod outbox;
mod sink;

pub use cell::{Cell, is_kept};
pub use decoder::{Decoded, Decoder, Fault, Halt, Schemas};
pub use groups::{Changes, Function, Groups, Order, Window};
pub use guess::{Sample, guess};
pub use index::Index;
pub use latest::Latest;
pub use layout::{Field, Format, HEADERS, KEY, Kind, Layout, OF_RECORD, OFFSET, PARTITION, TIMESTAMP, VALUE};
pub use objects::Objects;
pub use outbox::Outbox;
pub use sink::Sink;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use std::sync::Arc;

/// So many rows of these columns, which have no names: compiled expressions find them by their places.
///
/// # Errors
/// A column has another length.
pub fn nameless(columns: Vec<ArrayRef>, count: usize) -> Result<RecordBatch, ArrowError> {
    let fields = columns.iter().map(|it| arrow::datatypes::Field::new("", it.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(count)))
}
