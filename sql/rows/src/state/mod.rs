//! The stateful operators of continuous queries.
//!
//! Each operator takes rows whose columns the planner has arranged for it, and writes its changed state to a [`Changelog`].
//! Invariant: restoring all changelog records so far gives the same state.
mod aggregate;
mod cell;
mod changes;
mod groups;
mod index;
mod join;
mod lag;
mod moving;
mod rank;
mod reorder;
mod retraction;
mod sessions;
mod store;
mod table_groups;
mod table_join;
mod table_union;

pub use aggregate::{Function, Order};
pub use cell::is_storable;
pub use changes::{Change, Updated};
pub use groups::Groups;
pub use index::{Index, Matches};
pub use join::{JoinBuffer, JoinSide};
pub use lag::{Lag, LagCall};
pub use moving::{Frames, Moving, TableMoving};
pub use rank::{Deduplicate, TopN};
pub use reorder::{Reorder, sort_times};
pub use sessions::Sessions;
pub use store::{Changelog, Pending};
pub use table_groups::TableGroups;
pub use table_join::{Condition, TableJoin};
pub use table_union::TableUnion;

use crate::{Objects, Origin, Origins, Rows, json, nameless, variant};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, TimeUnit};
use arrow::error::ArrowError;
use cell::Cell;

/// The key column that determines when a group's window ends.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// Its index among the keys. It is a time in milliseconds.
    pub key: usize,
    /// How long after that time the window ends.
    pub rest_ms: i64,
    /// Whether a group is emitted only when its window closes.
    pub is_final: bool,
}

impl Window {
    /// A row without a time is late for every window.
    fn end(self, key: &[Cell]) -> i64 {
        key[self.key].as_whole().map_or(i64::MIN, |time| time.saturating_add(self.rest_ms))
    }
}

fn columns(rows: &[Vec<Cell>], types: &[DataType]) -> Result<Vec<ArrayRef>, ArrowError> {
    let column = |(index, data_type)| {
        Cell::column(&rows.iter().map(|row: &Vec<Cell>| &row[index]).collect::<Vec<_>>(), data_type)
    };
    types.iter().enumerate().map(column).collect()
}

/// Result rows of an aggregation with their timestamps. The first `key_count` columns make the record key.
fn group_rows(
    mut results: Vec<(i64, Vec<Cell>)>,
    types: &[DataType],
    key_count: usize,
    is_legacy: bool,
) -> Result<Rows, ArrowError> {
    results.sort_unstable();
    let (timestamps, rows): (Vec<_>, Vec<_>) = results.into_iter().unzip();
    let (columns, mut origins) = (columns(&rows, types)?, Origins::default());
    for (key, timestamp) in record_keys(&rows, &columns[..key_count], is_legacy)?.iter().zip(timestamps) {
        origins.push(&Origin { timestamp, key: Some(key), is_tombstone: false, headers: Vec::new() });
    }
    Ok(Rows::new(nameless(columns, rows.len())?, origins))
}

/// The record keys of groups. A single text or binary value is used as it is, and anything else is JSON. A compacted topic rejects
/// null keys, so a single NULL is a zero byte, and text that starts with a zero byte gets a second one.
fn record_keys(rows: &[Vec<Cell>], keys: &[ArrayRef], is_legacy: bool) -> Result<Vec<Vec<u8>>, ArrowError> {
    use DataType::{Binary, Int64, Timestamp, Utf8};
    let name = String::new();
    let mut objects = Objects::new(keys.iter().map(|it| (&name, it)), false)?;
    let is_plain = |index: usize| {
        is_legacy
            || matches!(keys[index].data_type(), Utf8 | Binary | Int64 | Timestamp(TimeUnit::Millisecond, _))
    };
    let text_key = |text: &str| [if text.starts_with('\0') { "\0" } else { "" }, text].concat().into_bytes();
    let key = |(row, cells): (usize, &Vec<Cell>)| match &cells[..keys.len()] {
        [Cell::Null] => vec![0],
        [Cell::Text(text)] => text_key(text),
        [Cell::Bytes(bytes)] if is_plain(0) => bytes.clone(),
        [Cell::Bytes(value)] if *keys[0].data_type() == variant::JSON => {
            // The string "1" keeps its quotes, so that it differs from the number 1.
            let text = variant::to_text(value);
            text_key(json::unquoted(&text).filter(|it| !json::is_valid(it)).as_ref().unwrap_or(&text))
        }
        cells => {
            let mut key = Vec::with_capacity(48);
            key.extend((cells.len() != 1).then_some(b'['));
            for (index, cell) in cells.iter().enumerate() {
                key.extend((index > 0).then_some(b','));
                match is_plain(index) {
                    true => store::write_json(cell, &mut key),
                    false => key.extend(objects.value(row, index).as_deref().unwrap_or("null").bytes()),
                }
            }
            key.extend((cells.len() != 1).then_some(b']'));
            key
        }
    };
    Ok(rows.iter().enumerate().map(key).collect())
}
