//! Executes the reads of ClickHouse Keeper: its list operations, and multiRead with watches.
//!
//! Invariants: a request's time under the tree's lock and its response size are bounded. A request that exceeds a
//! bound fails as a whole and sets no watch. Data and stats are returned only for znodes that grant READ.
use super::malformed;
use crate::reads::{permitted, too_large};
use crate::reply::{put_multi_end, put_multi_header, put_stat};
use bytes::{Bytes, BytesMut};
use ensemble::WatchKind;
use jute::keeper::{FilteredListRequest, KeeperOp, PathLimitRequest};
use jute::{ErrorCode, MultiOp, OpCode, Text, put_buffer, put_count, put_text};
use std::collections::VecDeque;
use tree::{AuthId, NodeRef, Options, Perms, Tree};

/// How many children one request may examine. Those that it filters out add nothing to the response size.
const CHILDREN_MAX: usize = 4_000_000;

/// The result of a request.
#[derive(Default)]
pub(crate) struct Response {
    pub(crate) body: BytesMut,
    pub(crate) watches: Vec<(Text, WatchKind)>,
}

/// Decodes and executes a read. The parts of a multiRead are decoded one at a time, because there can be very many.
pub(crate) fn execute(
    tree: &Tree,
    identities: &[AuthId],
    options: &Options,
    bytes_max: usize,
    code: OpCode,
    mut body: Bytes,
) -> Result<Response, ErrorCode> {
    let mut reader =
        KeeperReader { tree, identities, options, bytes_max, examined: 0, out: Response::default() };
    if code != OpCode::MultiRead {
        reader.read(&KeeperOp::decode(code, &mut body).map_err(malformed)?)?;
        return Ok(reader.out);
    }
    while let Some((code, op)) = KeeperOp::decode_next(&mut body).map_err(malformed)? {
        let start = reader.out.body.len();
        put_multi_header(&mut reader.out.body, code.code(), 0);
        match reader.read(&op) {
            Err(error @ (ErrorCode::NoNode | ErrorCode::NoAuth)) => {
                reader.out.body.truncate(start);
                // Keeper's form of a failed part. ClickHouse fails the query if it receives ZooKeeper's.
                put_multi_header(&mut reader.out.body, code.code(), error.code());
            }
            result => result?,
        }
    }
    put_multi_end(&mut reader.out.body);
    Ok(reader.out)
}

struct KeeperReader<'a> {
    tree: &'a Tree,
    identities: &'a [AuthId],
    options: &'a Options,
    bytes_max: usize,
    examined: usize,
    out: Response,
}

impl<'a> KeeperReader<'a> {
    fn read(&mut self, op: &KeeperOp) -> Result<(), ErrorCode> {
        match op {
            KeeperOp::Exists(request) => {
                let node = self.node(&request.path);
                let is_allowed = !matches!(node, Err(ErrorCode::NoAuth));
                self.watch_if(request.watch && is_allowed, &request.path, WatchKind::Data);
                self.put_stat(node?)
            }
            KeeperOp::Standard(MultiOp::GetData(request)) => {
                let node = self.node(&request.path)?;
                self.watch_if(request.watch, &request.path, WatchKind::Data);
                put_buffer(node.data(), &mut self.out.body);
                self.put_stat(node)
            }
            KeeperOp::Standard(MultiOp::GetChildren(request)) => {
                let node = self.node(&request.path)?;
                self.watch_if(request.watch, &request.path, WatchKind::Children);
                self.examine(node.child_count())?;
                self.put_vector(node.children(), put_text)
            }
            KeeperOp::FilteredList(request) => self.list(request, false).map(drop),
            KeeperOp::ListWithStatsAndData { list, with_stats, with_data } => {
                let children = self.list(list, true)?;
                let all_if = |is_wanted: bool| children.iter().take(if is_wanted { usize::MAX } else { 0 });
                self.put_vector(all_if(*with_stats), |child, out| put_stat(out, &child.stat()))?;
                self.put_vector(all_if(*with_data), |child, out| put_buffer(child.data(), out))
            }
            KeeperOp::ListRecursive(request) => self.list_recursive(request),
            _ => Err(ErrorCode::MarshallingError),
        }
    }

    /// Appends the names of the selected children and the parent's stat, and returns those children.
    fn list(
        &mut self,
        request: &FilteredListRequest,
        reads_children: bool,
    ) -> Result<Vec<NodeRef<'a>>, ErrorCode> {
        let ephemeral = match request.filter {
            0 => None,
            1 => Some(false),
            2 => Some(true),
            _ => return Err(ErrorCode::BadArguments),
        };
        let parent = self.node(&request.path)?;
        self.examine(parent.child_count())?;
        // A filter reveals part of each child's stat.
        if (reads_children || ephemeral.is_some()) && !parent.child_nodes().all(|it| self.is_readable(it)) {
            return Err(ErrorCode::NoAuth);
        }
        let is_selected = |child: &NodeRef<'_>| ephemeral.is_none_or(|it| it == child.owner().is_ephemeral());
        let children: Vec<_> = parent.child_nodes().filter(is_selected).collect();
        self.put_vector(children.iter().map(NodeRef::name), put_text)?;
        self.put_stat(parent)?;
        self.watch_if(request.watch, &request.path, WatchKind::Children);
        Ok(children)
    }

    /// Appends the paths of the readable descendants in breadth-first order, up to the client's limit.
    fn list_recursive(&mut self, request: &PathLimitRequest) -> Result<(), ErrorCode> {
        let limit = request.limit.cast_unsigned() as usize;
        let (mut parents, mut found) = (VecDeque::from([self.node(&request.path)?]), Vec::new());
        while let Some(parent) = parents.pop_front() {
            for child in parent.child_nodes() {
                if found.len() == limit {
                    break;
                }
                self.examine(1)?;
                if self.is_readable(child) {
                    found.push(child);
                    parents.extend((child.child_count() > 0).then_some(child));
                }
            }
        }
        self.put_vector(found.iter(), |node, out| put_text(&node.path(), out))
    }

    fn node(&self, path: &str) -> Result<NodeRef<'a>, ErrorCode> {
        permitted(self.tree, path, self.identities, Perms::READ, self.options)
    }

    fn is_readable(&self, node: NodeRef<'_>) -> bool {
        tree::permits(node.acl(), self.identities, Perms::READ, self.options)
    }

    fn watch_if(&mut self, watch: bool, path: &Text, kind: WatchKind) {
        self.out.watches.extend(watch.then(|| (path.clone(), kind)));
    }

    fn put_stat(&mut self, node: NodeRef<'_>) -> Result<(), ErrorCode> {
        put_stat(&mut self.out.body, &node.stat());
        self.check_limits()
    }

    fn put_vector<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        put: impl Fn(T, &mut BytesMut),
    ) -> Result<(), ErrorCode> {
        put_count(items.len(), &mut self.out.body);
        items.try_for_each(|item| {
            put(item, &mut self.out.body);
            self.check_limits()
        })
    }

    fn examine(&mut self, children: usize) -> Result<(), ErrorCode> {
        self.examined += children;
        self.check_limits()
    }

    fn check_limits(&self) -> Result<(), ErrorCode> {
        if self.examined > CHILDREN_MAX {
            tracing::warn!(limit = CHILDREN_MAX, "rejected a read that examines too many children");
            return Err(ErrorCode::BadArguments);
        }
        if self.out.body.len() > self.bytes_max { Err(too_large(self.bytes_max)) } else { Ok(()) }
    }
}
