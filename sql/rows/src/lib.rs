//! Converts records to rows and back, and contains every per-record loop of a query. It is independent of SQL and the network, so
//! it is small enough to be optimized in every build.
//!
//! [`Decoder`] makes columns from record batches, using a declared or inferred [`Layout`]. [`variant`] implements the type JSON, and
//! [`state`] the stateful operators. [`Objects`] writes rows as JSON, and [`Sink`] as records into an [`Outbox`].
//!
//! Invariant: the content of a record never aborts decoding. A value that doesn't match its column is NULL, and is reported as a
//! [`Fault`].

mod column;
pub mod csv;
mod decoder;
mod encoding;
pub mod framed;
mod guess;
mod json;
mod latest;
mod layout;
mod number;
mod objects;
mod origin;
mod outbox;
mod resolution;
mod sink;
pub mod state;
pub mod variant;
pub mod warnings;

pub use column::parse_time;
pub use decoder::{Decoded, Decoder, Fault, Halt, Scope};
pub use encoding::Encoding;
pub use framed::Schemas;
pub use guess::{Payloads, Sample, guess};
pub use latest::Latest;
pub use layout::{
    Epoch, Field, Format, HEADERS, KEY, KeyFormat, Kind, Layout, OF_RECORD, OFFSET, ORIGINAL, PARTITION,
    REST, TIMESTAMP, UTC, VALUE,
};
pub use number::Number;
pub use objects::Objects;
pub use origin::{Origin, Origins, Rows};
pub use outbox::Outbox;
pub use sink::{Sink, SinkFormat, SinkOptions};

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use std::sync::Arc;

/// A batch of `count` rows with unnamed columns, which compiled expressions access by index.
pub fn nameless(columns: Vec<ArrayRef>, count: usize) -> Result<RecordBatch, ArrowError> {
    let fields = columns.iter().map(|it| arrow::datatypes::Field::new("", it.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(count)))
}
