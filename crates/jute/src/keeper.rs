//! The requests that ClickHouse Keeper adds to the ZooKeeper protocol.
//!
//! They have their own decoder, so that [`crate::Request`] rejects them as Apache ZooKeeper does.

use bytes::Bytes;

use crate::consts::OpCode;
use crate::multi::MultiOp;
use crate::records::{CreateRequest, MultiHeader, PathVersionRequest, PathWatchRequest, Stat};
use crate::text::Text;
use crate::wire::{DecodeError, Wire, records};

records! {
    /// removeRecursive, listRecursive.
    PathLimitRequest {
        /// The root of the subtree.
        path: Text,
        /// The maximum number of znodes, to be read as unsigned.
        limit: i32,
    }

    FilteredListRequest {
        /// The parent.
        path: Text,
        /// Whether to set a child watch.
        watch: bool,
        /// 0 selects all children, 1 the persistent ones, 2 the ephemeral ones.
        filter: u8,
    }
}

/// An operation of a Keeper client, alone or in a multi or multiRead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeeperOp {
    /// An operation that ZooKeeper also accepts in a multi or multiRead.
    Standard(MultiOp),
    Exists(PathWatchRequest),
    /// filteredList, or getChildren2, which has no filter.
    FilteredList(FilteredListRequest),
    ListWithStatsAndData {
        /// The children to return.
        list: FilteredListRequest,
        /// Whether to return their stats.
        with_stats: bool,
        /// Whether to return their data.
        with_data: bool,
    },
    ListRecursive(PathLimitRequest),
    CheckNotExists(PathVersionRequest),
    CreateIfNotExists(CreateRequest),
    RemoveRecursive(PathLimitRequest),
    CheckStat(PathVersionRequest, Box<Stat>),
    TryRemove(PathVersionRequest),
}

impl KeeperOp {
    /// Decodes the body of one operation.
    pub fn decode(op: OpCode, input: &mut Bytes) -> Result<KeeperOp, DecodeError> {
        Ok(match op {
            OpCode::Exists => KeeperOp::Exists(Wire::decode(input)?),
            OpCode::GetChildren2 => {
                let PathWatchRequest { path, watch } = Wire::decode(input)?;
                KeeperOp::FilteredList(FilteredListRequest { path, watch, filter: 0 })
            }
            OpCode::FilteredList => KeeperOp::FilteredList(Wire::decode(input)?),
            OpCode::ListWithStatsAndData => KeeperOp::ListWithStatsAndData {
                list: Wire::decode(input)?,
                with_stats: Wire::decode(input)?,
                with_data: Wire::decode(input)?,
            },
            OpCode::ListRecursive => KeeperOp::ListRecursive(Wire::decode(input)?),
            OpCode::CheckNotExists => KeeperOp::CheckNotExists(Wire::decode(input)?),
            OpCode::CreateIfNotExists => KeeperOp::CreateIfNotExists(Wire::decode(input)?),
            OpCode::RemoveRecursive => KeeperOp::RemoveRecursive(Wire::decode(input)?),
            OpCode::CheckStat => KeeperOp::CheckStat(Wire::decode(input)?, Box::new(Wire::decode(input)?)),
            OpCode::TryRemove => KeeperOp::TryRemove(Wire::decode(input)?),
            _ => KeeperOp::Standard(MultiOp::decode(op.code(), input)?),
        })
    }

    /// Decodes the next operation of a multi or multiRead; `None` at its end.
    ///
    /// # Errors
    /// As for [`KeeperOp::decode`].
    pub fn decode_next(input: &mut Bytes) -> Result<Option<(OpCode, KeeperOp)>, DecodeError> {
        let header = MultiHeader::decode(input)?;
        if header.done {
            return Ok(None);
        }
        let op = OpCode::from_code(header.op).ok_or(DecodeError::BadMultiOp(header.op))?;
        Ok(Some((op, KeeperOp::decode(op, input)?)))
    }
}

impl OpCode {
    /// Whether only ClickHouse Keeper defines this opcode.
    pub fn is_keeper_extension(self) -> bool {
        (OpCode::FilteredList.code()..=OpCode::ListRecursive.code()).contains(&self.code())
    }
}
