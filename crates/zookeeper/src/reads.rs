//! Serves reads from a consistent view of the tree.
//!
//! Invariants: everything here runs under the tree's read lock, so a response and its watch refer to the same state. A watch is
//! registered before its response is in the outbox, and nothing can fire in between.
use crate::auth::user_of;
use crate::connection::Connection;
use crate::keeper;
use crate::namespaces::STAT_BYTES;
use crate::reply::{put_multi_end, put_multi_error, put_multi_header, put_stat};
use crate::request::{Read, Refused, RequestInfo};
use bytes::{BufMut, Bytes, BytesMut};
use ensemble::{Identities, ReadView, Subscriber, WatchEvent, WatchKind, WatcherId};
use jute::{ErrorCode, MultiOp, OpCode, put_buffer, put_count, put_text};
use std::cell::Cell;
use tree::{Acl, AuthId, EventKind, NodeRef, Options, Perms, SessionId, Stat, Tree, Zxid};

/// The maximum response size. A request for more closes its connection. Clients reject far smaller responses (`jute.maxbuffer`).
/// This limit and the next are at most half and a quarter of the memory budget.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// The maximum size of a multiRead response, as in ZooKeeper since 3.9.7 (`zookeeper.multiRead.maxResponseBytes`). A short
/// request can list a large znode many times.
const MULTI_READ_BYTES_MAX: usize = 64 << 20;
/// A read of more data or children than this waits while the memory budget is exhausted.
const LARGE_DATA_BYTES: usize = 64 << 10;
const LARGE_CHILD_COUNT: usize = 1_000;

/// Serves one connection's reads from one view of the tree.
pub(crate) struct Reader<'a> {
    connection: &'a Connection,
    session: SessionId,
    watcher: WatcherId,
    identities: Identities,
    options: &'a Options,
    view: &'a ReadView<'a>,
}

/// Serves the reads at the head of the queue, up to the next write.
pub(crate) fn drain(connection: &Connection, view: &ReadView<'_>) {
    let Some(mut reader) = Reader::new(connection, view) else { return };
    while let Some((info, read)) = connection.next_read() {
        reader.respond(&info, read);
    }
}

/// Whether the response to a read may need much memory.
pub(crate) fn may_be_large(read: &Read, tree: &Tree) -> bool {
    match read {
        Read::GetData { path, .. } => {
            tree.get(path).is_some_and(|node| node.data().is_some_and(|data| data.len() > LARGE_DATA_BYTES))
        }
        Read::GetChildren { path, .. } => {
            tree.get(path).is_some_and(|node| node.child_count() > LARGE_CHILD_COUNT)
        }
        Read::GetEphemerals { .. } | Read::Multi(_) | Read::Keeper(..) => true,
        _ => false,
    }
}

impl<'a> Reader<'a> {
    /// A reader for a connection that has a session.
    pub(crate) fn new(connection: &'a Connection, view: &'a ReadView<'a>) -> Option<Reader<'a>> {
        let session = connection.session()?;
        Some(Reader {
            session: session.id,
            watcher: session.watcher,
            identities: connection.identities(),
            options: &connection.frontend().ensemble.config().tree,
            connection,
            view,
        })
    }

    /// Serves one read.
    pub(crate) fn respond(&mut self, info: &RequestInfo, read: Read) {
        let outcome = match read {
            Read::Ping => self.put(info, |_| {}),
            Read::Exists { path, watch } => self.exists(info, &path, watch),
            Read::GetData { path, watch } => self.get_data(info, &path, watch),
            Read::GetAcl { path } => self.get_acl(info, &path),
            Read::GetChildren { path, watch, with_stat } => self.get_children(info, &path, watch, with_stat),
            Read::CountDescendants { path } => self.count_descendants(info, &path),
            Read::GetEphemerals { prefix } => {
                self.get_ephemerals(info, prefix.as_deref().unwrap_or_default())
            }
            Read::Multi(ops) => self.multi(info, &ops),
            Read::Keeper(op, body) => self.keeper(info, op, body),
            Read::VirtualZnode { path, watch, .. } if self.view.tree().get(&path).is_some() => {
                self.get_data(info, &path, watch)
            }
            Read::VirtualZnode { data, .. } => self.put(info, |out| {
                put_buffer(Some(&data), out);
                put_stat(out, &Stat { data_length: data.len() as i32, ..Stat::default() });
            }),
            Read::SetWatches(request) => self.set_watches(info, &request),
            Read::AddWatch { path, kind } => {
                self.view.watch(self.watcher, &path, kind);
                self.put(info, |out| out.put_i32(ErrorCode::Ok.code()))
            }
            Read::CheckWatches { path, of } => match self.view.has_watch(self.watcher, &path, of) {
                true => self.put(info, |_| {}),
                false => Err(ErrorCode::NoWatcher),
            },
            Read::RemoveWatches { path, of } => match self.view.remove_watch(self.watcher, &path, of) {
                true => self.put(info, |_| {}),
                false => Err(ErrorCode::NoWatcher),
            },
            Read::WhoAmI => self.who_am_i(info),
            Read::Auth { identities, body } => {
                if self.connection.add_identities(&identities) {
                    self.identities = self.connection.identities();
                    self.connection.respond(info, 0, 0, |out| body.put(out));
                } else {
                    self.refuse(info, &Refused::of_auth());
                }
                Ok(())
            }
            Read::Disconnect => {
                self.connection.abandoned(info);
                self.connection.finish();
                Ok(())
            }
            Read::Refused(refused) => {
                self.refuse(info, &refused);
                Ok(())
            }
        };
        if let Err(err) = outcome {
            self.connection.respond(info, self.view.last_zxid().0, err.code(), |_| {});
        }
    }

    /// Appends a successful response. `body` may stop early if the response gets too large, which closes the connection.
    fn put(&self, info: &RequestInfo, body: impl FnOnce(&mut BytesMut)) -> Result<(), ErrorCode> {
        let too_long = Cell::new(false);
        self.connection.respond(info, self.view.last_zxid().0, 0, |out| {
            let start = out.len();
            body(out);
            too_long.set(out.len() - start > self.reply_bytes_max());
        });
        if too_long.get() {
            tracing::warn!(
                remote = %self.connection.remote(),
                op = info.op.map_or("unknown", OpCode::name),
                limit = self.reply_bytes_max(),
                "a response exceeds the size limit, which is at most half of the memory budget; closing the connection"
            );
            self.connection.drop_now();
        }
        Ok(())
    }

    fn reply_bytes_max(&self) -> usize {
        REPLY_BYTES_MAX.min(self.connection.frontend().world.memory.limit() / 2)
    }

    fn multi_read_bytes_max(&self) -> usize {
        MULTI_READ_BYTES_MAX.min(self.connection.frontend().world.memory.limit() / 4)
    }

    fn refuse(&self, info: &RequestInfo, refused: &Refused) {
        let zxid = refused.zxid.unwrap_or(self.view.last_zxid().0);
        self.connection.respond(info, zxid, refused.err.code(), |out| refused.body.put(out));
        if refused.then_close {
            self.connection.finish();
        }
    }

    /// The znode, if it exists and these identities have one of `perms`.
    fn node(&self, path: &str, perms: Perms) -> Result<NodeRef<'_>, ErrorCode> {
        permitted(self.view.tree(), path, &self.identities, perms, self.options)
    }

    /// Counts a successful read for `read_per_namespace`.
    fn count_read(&self, path: &str, bytes: impl FnOnce() -> usize) {
        let frontend = self.connection.frontend();
        if frontend.config.namespace_metrics {
            frontend.stats.namespace_reads.add(path, bytes() + STAT_BYTES);
        }
    }

    fn watch_if(&self, watch: bool, path: &str, kind: WatchKind) {
        if watch {
            self.view.watch(self.watcher, path, kind);
        }
    }

    fn exists(&self, info: &RequestInfo, path: &str, watch: bool) -> Result<(), ErrorCode> {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        // A watch is set on a missing znode (docs/compatibility/zookeeper.md, 3.9), but not on an unreadable one.
        match self.node(path, Perms::READ) {
            Ok(node) => {
                self.watch_if(watch, path, WatchKind::Data);
                self.count_read(path, || 0);
                self.put(info, |out| put_stat(out, &node.stat()))
            }
            Err(ErrorCode::NoNode) => {
                self.watch_if(watch, path, WatchKind::Data);
                Err(ErrorCode::NoNode)
            }
            Err(err) => Err(err),
        }
    }

    fn get_data(&self, info: &RequestInfo, path: &str, watch: bool) -> Result<(), ErrorCode> {
        let node = self.node(path, Perms::READ)?;
        self.watch_if(watch, path, WatchKind::Data);
        self.count_read(path, || node.data().map_or(0, <[u8]>::len));
        self.put(info, |out| {
            put_buffer(node.data(), out);
            put_stat(out, &node.stat());
        })
    }

    fn get_acl(&self, info: &RequestInfo, path: &str) -> Result<(), ErrorCode> {
        let node = self.node(path, Perms(Perms::READ.0 | Perms::ADMIN.0))?;
        let acl = tree::masked_for(node.acl(), &self.identities, self.options);
        self.put(info, |out| {
            put_count(acl.entries().len(), out);
            for Acl { perms, id } in acl.entries() {
                out.put_i32(perms.0);
                put_text(&id.scheme, out);
                put_text(&id.id, out);
            }
            put_stat(out, &node.stat());
        })
    }

    fn get_children(
        &self,
        info: &RequestInfo,
        path: &str,
        watch: bool,
        with_stat: bool,
    ) -> Result<(), ErrorCode> {
        let node = self.node(path, Perms::READ)?;
        self.watch_if(watch, path, WatchKind::Children);
        self.count_read(path, || node.children().map(str::len).sum());
        self.put(info, |out| {
            put_children(out, node, self.reply_bytes_max());
            if with_stat {
                put_stat(out, &node.stat());
            }
        })
    }

    fn count_descendants(&self, info: &RequestInfo, path: &str) -> Result<(), ErrorCode> {
        self.node(path, Perms::READ)?;
        let count = self.view.tree().all_children_count(path).ok_or(ErrorCode::NoNode)?;
        self.put(info, |out| out.put_i32(i32::try_from(count).unwrap_or(i32::MAX)))
    }

    fn get_ephemerals(&self, info: &RequestInfo, prefix: &str) -> Result<(), ErrorCode> {
        let paths = self.view.tree().ephemerals(self.session, prefix);
        self.put(info, |out| {
            let start = out.len();
            put_count(paths.len(), out);
            for path in &paths {
                if out.len() - start > self.reply_bytes_max() {
                    return;
                }
                put_text(path, out);
            }
        })
    }

    fn who_am_i(&self, info: &RequestInfo) -> Result<(), ErrorCode> {
        self.put(info, |out| {
            put_count(self.identities.len(), out);
            for identity in self.identities.iter() {
                put_text(&identity.scheme, out);
                put_text(user_of(identity), out);
            }
        })
    }

    /// multiRead: every operation has its own result (docs/compatibility/zookeeper.md, 3.4).
    fn multi(&self, info: &RequestInfo, ops: &[MultiOp]) -> Result<(), ErrorCode> {
        let (mut results, limit) = (BytesMut::new(), self.multi_read_bytes_max());
        for op in ops {
            let (path, is_children) = match op {
                MultiOp::GetData(request) => (&request.path, false),
                MultiOp::GetChildren(request) => (&request.path, true),
                // Writes were rejected when the request was parsed.
                _ => continue,
            };
            match self.node(path, Perms::READ) {
                Err(err) => put_multi_error(&mut results, err.code()),
                Ok(node) => {
                    put_multi_header(&mut results, op.op_code().code(), 0);
                    if is_children {
                        self.count_read(path, || node.children().map(str::len).sum());
                        put_children(&mut results, node, limit);
                    } else {
                        self.count_read(path, || node.data().map_or(0, <[u8]>::len));
                        put_buffer(node.data(), &mut results);
                        put_stat(&mut results, &node.stat());
                    }
                }
            }
            if results.len() > limit {
                return Err(too_large(limit));
            }
        }
        put_multi_end(&mut results);
        self.put(info, |out| out.put_slice(&results))
    }

    #[inline(never)]
    fn keeper(&self, info: &RequestInfo, op: OpCode, body: Bytes) -> Result<(), ErrorCode> {
        let response = keeper::reads::execute(
            self.view.tree(),
            &self.identities,
            self.options,
            self.multi_read_bytes_max(),
            op,
            body,
        )?;
        for (path, kind) in &response.watches {
            self.view.watch(self.watcher, path, *kind);
        }
        self.put(info, |out| out.put_slice(&response.body))
    }

    /// Restores watches after a reconnect, or sends the events that they missed (docs/compatibility/zookeeper.md, 3.13).
    fn set_watches(&self, info: &RequestInfo, request: &jute::SetWatches2Request) -> Result<(), ErrorCode> {
        let relative = Zxid(request.relative_zxid);
        for (paths, waits_for, kind) in [
            (&request.data_watches, tree::WatchKind::Data, WatchKind::Data),
            (&request.exist_watches, tree::WatchKind::Exist, WatchKind::Data),
            (&request.child_watches, tree::WatchKind::Child, WatchKind::Children),
        ] {
            for path in paths {
                match self.view.tree().catch_up(waits_for, path, relative) {
                    Some(missed) => self.catch_up(path, missed),
                    None => self.view.watch(self.watcher, path, kind),
                }
            }
        }
        for path in &request.persistent_watches {
            self.view.watch(self.watcher, path, WatchKind::Persistent);
        }
        for path in &request.persistent_recursive_watches {
            self.view.watch(self.watcher, path, WatchKind::Recursive);
        }
        self.put(info, |_| {})
    }

    /// Sends a missed event, but only if the client may read the znode, as for a live event. A deleted znode has no ACL to check.
    /// ZooKeeper 3.9.5 omits this check (CVE-2026-59739).
    fn catch_up(&self, path: &str, kind: EventKind) {
        if !matches!(self.node(path, Perms::READ), Err(ErrorCode::NoAuth)) {
            self.connection.event(&WatchEvent { kind, path: path.into(), zxid: None });
        }
    }
}

/// The znode, if it exists and these identities have one of `perms`.
#[inline]
pub(crate) fn permitted<'a>(
    tree: &'a Tree,
    path: &str,
    identities: &[AuthId],
    perms: Perms,
    options: &Options,
) -> Result<NodeRef<'a>, ErrorCode> {
    let node = tree.get(path).ok_or(ErrorCode::NoNode)?;
    if tree::permits(node.acl(), identities, perms, options) { Ok(node) } else { Err(ErrorCode::NoAuth) }
}

/// The error for a read of several znodes whose response exceeds `limit` bytes. The protocol has no message for it.
#[cold]
pub(crate) fn too_large(limit: usize) -> ErrorCode {
    tracing::warn!(
        limit,
        "rejected a read of several znodes: its response exceeds the size limit, which is at most a quarter of the memory budget"
    );
    ErrorCode::BadArguments
}

/// Stops early after more than `limit` bytes.
fn put_children(out: &mut BytesMut, node: NodeRef<'_>, limit: usize) {
    let start = out.len();
    let children = node.children();
    put_count(children.len(), out);
    for name in children {
        if out.len() - start > limit {
            return;
        }
        put_text(name, out);
    }
}
