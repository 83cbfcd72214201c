//! The records of the `history` request, a Zoolog extension that reads and restores earlier states of the tree.

use bytes::{Bytes, BytesMut};

use crate::records::{Acl, Stat};
use crate::text::Text;
use crate::wire::{DecodeError, Wire, records};

/// The detail of an entry that skips an ephemeral znode.
pub const EPHEMERAL: &str = "ephemeral";

/// Declares an enum that is encoded as an `i32`.
macro_rules! wire_enum {
    ($(#[$meta:meta])* $type:ident { $($(#[$variant_meta:meta])* $variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $type {
            $($(#[$variant_meta])* $variant = $code,)*
        }

        impl $type {
            /// The name that users see.
            pub fn name(self) -> &'static str {
                match self {
                    $($type::$variant => $name,)*
                }
            }
        }

        impl Wire for $type {
            const SIZE_MIN: usize = 4;

            fn decode(input: &mut Bytes) -> Result<$type, DecodeError> {
                match i32::decode(input)? {
                    $($code => Ok($type::$variant),)*
                    code => Err(DecodeError::UnknownOperation(code)),
                }
            }

            fn encode(&self, out: &mut BytesMut) {
                (*self as i32).encode(out);
            }
        }
    };
}

wire_enum! {
    /// What a request does.
    Operation {
        /// Returns the znodes at `to`, parents first.
        #[default]
        Read = 0 "read",
        /// Returns the changes between `from` and `to`, inclusive, newest first.
        Changes = 1 "history",
        /// Compares the znodes at `from` with those at `to`.
        Diff = 2 "diff",
        /// Restores the state at `from`. A znode that was modified after `to` is a conflict.
        Restore = 3 "restore",
        /// Reverts the changes of `session` between `from` and `to`, inclusive.
        Undo = 4 "undo",
        /// Reverts the changes that `accident` selects, from `from` on.
        UndoLast = 5 "undo",
    }
}

wire_enum! {
    /// What happened to a znode.
    AccidentKind {
        /// It was deleted.
        #[default]
        Delete = 0 "deletion",
        /// Its data or ACL was set.
        Update = 1 "update",
    }
}

wire_enum! {
    /// What an entry records about its znode.
    EntryKind {
        /// It existed.
        #[default]
        Present = 0 "present",
        /// It is created.
        Create = 1 "create",
        /// Its data, ACL, type or counters change.
        Update = 2 "update",
        /// It is deleted.
        Delete = 3 "delete",
        /// It is of a kind that is never restored.
        Skip = 4 "skip",
        /// It cannot be restored.
        Conflict = 5 "conflict",
        /// The client may not read it. Its descendants are left out.
        Denied = 6 "denied",
    }
}

impl EntryKind {
    /// Whether it describes a write.
    pub fn is_change(self) -> bool {
        matches!(self, EntryKind::Create | EntryKind::Update | EntryKind::Delete)
    }

    /// Whether it makes a result incomplete.
    pub fn is_failure(self) -> bool {
        matches!(self, EntryKind::Conflict | EntryKind::Denied)
    }
}

/// A point in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Point {
    /// After the newest transaction.
    #[default]
    Now,
    /// The start of the retained history.
    Oldest,
    /// After this transaction.
    Zxid(i64),
    /// Milliseconds since 1970.
    Time(i64),
    /// Milliseconds before the request arrives, by the server's clock.
    Ago(i64),
}

impl Wire for Point {
    const SIZE_MIN: usize = 12;

    fn decode(input: &mut Bytes) -> Result<Point, DecodeError> {
        match (i32::decode(input)?, i64::decode(input)?) {
            (0, _) => Ok(Point::Now),
            (1, _) => Ok(Point::Oldest),
            (2, zxid) => Ok(Point::Zxid(zxid)),
            (3, ms) => Ok(Point::Time(ms)),
            (4, ms) => Ok(Point::Ago(ms)),
            (kind, _) => Err(DecodeError::UnknownOperation(kind)),
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        let (kind, value): (i32, i64) = match *self {
            Point::Now => (0, 0),
            Point::Oldest => (1, 0),
            Point::Zxid(zxid) => (2, zxid),
            Point::Time(ms) => (3, ms),
            Point::Ago(ms) => (4, ms),
        };
        kind.encode(out);
        value.encode(out);
    }
}

records! {
    HistoryRequest {
        /// What to do.
        operation: Operation,
        /// The root of the subtree.
        path: Text,
        /// How many levels below `path` to include; negative for all. Restore and undo always include all.
        depth: i32,
        /// See [`Operation`].
        from: Point,
        /// See [`Operation`].
        to: Point,
        /// The session whose changes are listed or reverted; 0 lists all changes.
        session: i64,
        /// The maximum number of entries to return.
        limit: i32,
        /// Longer data is truncated in the response. The stat has its full length.
        data_bytes_max: i32,
        /// Whether restore and undo write. Otherwise they return a preview.
        apply: bool,
        /// Required for [`Operation::UndoLast`].
        accident: Option<Accident>,
    }

    /// Selects the last deletion or update of a znode.
    Accident {
        /// Which of the two.
        kind: AccidentKind,
        /// The znode. It must be within the subtree of the request.
        path: Text,
        /// Whether that of a descendant counts too.
        recursive: bool,
        /// The last point to search.
        until: Point,
    }

    /// What a restore or an undo has resolved its request to.
    Summary {
        /// The time of the server.
        now_ms: i64,
        /// The time of the state to restore, or of the first transaction to revert.
        time_ms: i64,
        /// That transaction.
        zxid: i64,
        /// The last transaction of an accident; otherwise the same.
        last_zxid: i64,
        /// Their session, or 0.
        session: i64,
        /// How many entries skip persistent znodes, including those that `entries` omits.
        skipped: i32,
        /// Whether there are deletions in the subtree shortly before a reverted deletion that are not part of it.
        has_earlier_deletions: bool,
    }

    /// A znode at one point.
    ZnodeState {
        data: Option<Bytes>,
        /// Its ACL, masked as by getACL.
        acl: Vec<Acl>,
        stat: Stat,
    }

    /// A znode, or a change to it.
    Entry {
        /// What it describes.
        kind: EntryKind,
        /// The znode.
        path: Text,
        /// What an update changes, or the reason for a skip or conflict.
        detail: Text,
        /// The transaction, in a list of changes.
        zxid: i64,
        /// The time of the transaction.
        time_ms: i64,
        /// The session of the transaction, or 0.
        session: i64,
        /// The state before the change.
        before: Option<Box<ZnodeState>>,
        /// The state after the change, or the state that was read.
        after: Option<Box<ZnodeState>>,
    }

    /// The response. Errors are in the body, because the header has no room for a message.
    HistoryResponse {
        /// An [`crate::ErrorCode`].
        err: i32,
        /// The error message.
        message: Text,
        /// The zxid that `from` resolved to.
        from_zxid: i64,
        /// The zxid that `to` resolved to.
        to_zxid: i64,
        /// The number of changes, including those that `entries` omits.
        changes: i32,
        /// The same for conflicts and denied znodes.
        failures: i32,
        /// Whether entries were omitted because of `limit` or the size of the response.
        truncated: bool,
        /// The result.
        entries: Vec<Entry>,
        /// Present for a restore or an undo.
        summary: Option<Summary>,
    }
}

/// Implements an optional last field of a message.
macro_rules! trailing {
    ($($type:ty)*) => {$(
        impl Wire for Option<$type> {
            const SIZE_MIN: usize = 0;

            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                (!input.is_empty()).then(|| Wire::decode(input)).transpose()
            }

            fn encode(&self, out: &mut BytesMut) {
                if let Some(value) = self {
                    value.encode(out);
                }
            }
        }
    )*};
}

trailing!(Accident Summary);

impl<T: Wire> Wire for Box<T> {
    const SIZE_MIN: usize = T::SIZE_MIN;

    fn decode(input: &mut Bytes) -> Result<Box<T>, DecodeError> {
        T::decode(input).map(Box::new)
    }

    fn encode(&self, out: &mut BytesMut) {
        T::encode(self, out);
    }
}

impl Wire for Option<Box<ZnodeState>> {
    const SIZE_MIN: usize = 1;

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::decode(input)?.then(|| Wire::decode(input)).transpose()
    }

    fn encode(&self, out: &mut BytesMut) {
        self.is_some().encode(out);
        if let Some(state) = self {
            state.encode(out);
        }
    }
}
