//! The ZooKeeper workload: clients with sessions, their requests and responses, and the invariants that they are checked against.
mod checker;
mod client;
mod connection;
mod ledger;
mod watching;
mod wire;

pub(super) use checker::check;
pub(super) use client::{Client, SessionHistory};
pub(super) use connection::Connection;
pub(super) use ledger::{Ledger, PartitionEntry};

use bytes::Bytes;
use ensemble::{ConnectError, OpResult, WatchEvent};
use tree::{SessionId, Stat, TreeError};

/// What a client sends on a connection.
#[derive(Clone, Debug)]
pub(super) enum Sent {
    /// The first message, which opens a new session or resumes one.
    Open {
        session: SessionId,
        password: Vec<u8>,
        timeout_ms: i32,
        last_zxid: i64,
    },
    Request {
        xid: u32,
        operation: Operation,
    },
    /// The socket was closed.
    Close,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// One write, or several as one transaction.
    Write(Vec<Change>),
    Get {
        path: String,
        watch: bool,
    },
    Exists {
        path: String,
        watch: bool,
    },
    Children {
        path: String,
        watch: bool,
    },
    Sync,
    /// The first request after a reconnect: the watches that the client considers unfired, and the last zxid that it has seen.
    SetWatches {
        relative: i64,
        watches: Vec<(String, Waits)>,
    },
    Ping,
    /// The end of the session.
    Close,
}

/// What a watch of a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Waits {
    /// A znode is changed or deleted.
    Data,
    /// A znode is created.
    Exist,
    /// A child is created or deleted, or the znode itself is deleted.
    Child,
}

/// One write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Create { path: String, data: Bytes, ephemeral: bool, sequential: bool },
    Set { path: String, data: Bytes, version: i32 },
    Delete { path: String, version: i32 },
}

impl Change {
    pub(super) fn path(&self) -> &str {
        match self {
            Change::Create { path, .. } | Change::Set { path, .. } | Change::Delete { path, .. } => path,
        }
    }
}

/// What a client receives on a connection.
#[derive(Clone, Debug)]
pub(super) enum ServerMessage {
    /// The session is open.
    Opened { session: SessionId, password: [u8; 16], timeout_ms: i32 },
    /// The session was rejected.
    Refused(ConnectError),
    /// The response to a request.
    Reply { xid: u32, zxid: i64, body: Body },
    /// A watch fired.
    Event(WatchEvent),
    /// The socket was closed.
    Gone,
}

/// The body of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Written(Vec<OpResult>),
    Failed { error: TreeError, index: usize },
    Node(Option<(Option<Bytes>, Stat)>),
    Children(Option<Vec<String>>),
    Done,
}
