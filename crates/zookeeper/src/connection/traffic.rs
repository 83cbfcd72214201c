//! The traffic of one connection, for `zoolog client list`. It is counted under the lock that requests and responses take anyway.
use super::Connection;
use crate::auth::user_of;
use crate::request::{Action, Read, Write};
use jute::{ErrorCode, OpCode};
use traffic::{ClientKey, Counters, Protocol, Usage, shortened};
use tree::Request;

/// The totals of a connection. Unlike its statistics, they are never reset.
#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
    pub(super) requests: u64,
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
    errors: u32,
    last_error: i32,
}

impl Traffic {
    /// Counts a response with an error code. For `exists`, a missing znode is a result like any other.
    #[cold]
    pub(super) fn failed(&mut self, operation: Option<OpCode>, code: i32) {
        if operation != Some(OpCode::Exists) || code != ErrorCode::NoNode.code() {
            self.errors = self.errors.saturating_add(1);
            self.last_error = code;
        }
    }
}

impl Connection {
    /// Samples the paths of a request. Returns the time of the next sample.
    #[cold]
    pub(crate) fn sample_paths(&self, action: &Action, now_ms: u64) -> u64 {
        let mut outbox = self.outbox.lock();
        let paths = &mut outbox.work().paths;
        match action {
            Action::Read(
                Read::Exists { path, .. }
                | Read::GetData { path, .. }
                | Read::GetAcl { path }
                | Read::GetChildren { path, .. }
                | Read::CountDescendants { path }
                | Read::AddWatch { path, .. },
            )
            | Action::Write(Write::Sync(path)) => paths.add([&**path], now_ms),
            Action::Write(Write::Change(Request::Op(op), _)) => paths.add([&**op.path()], now_ms),
            Action::Write(Write::Change(Request::Multi(ops), _)) => {
                paths.add(ops.iter().map(|op| &**op.path()), now_ms)
            }
            _ => paths.add([], now_ms),
        }
    }

    /// The totals so far; `None` unless it has a session.
    pub(crate) fn usage(&self) -> Option<(ClientKey, Usage)> {
        let outbox = self.outbox.lock();
        outbox.stage.session()?;
        let proven = outbox.identities.iter().filter(|id| ["sasl", "x509", "digest"].contains(&&*id.scheme));
        // Any client can claim a name with `digest`.
        let user = proven.min_by_key(|id| &*id.scheme == "digest").map_or("", user_of);
        let key = ClientKey {
            protocol: Protocol::ZooKeeper,
            user: shortened(user).to_owned(),
            client_id: String::new(),
            address: self.ip,
            software: String::new(),
        };
        let Traffic { requests, bytes_in, bytes_out, errors, last_error } = outbox.traffic;
        let usage = Usage {
            connections: 1,
            counters: Counters { requests, bytes_in, bytes_out, errors: errors.into(), throttle_ms: 0 },
            last_error: ErrorCode::from_code(last_error)
                .filter(|_| errors > 0)
                .map(|code| code.name().to_owned()),
            names: outbox.work.as_ref().map(|work| work.paths.names().to_vec()).unwrap_or_default(),
        };
        Some((key, usage))
    }
}
