//! Builds a response of bounded size.
use crate::access::Access;
use crate::replay::Node;
use jute::history::{EPHEMERAL, Entry, EntryKind, HistoryRequest, HistoryResponse, ZnodeState};
use std::sync::Arc;
use tree::Zxid;

/// Further entries are omitted once a response has about this size.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The approximate encoded size of the fixed fields of an entry or a znode.
const FIXED_BYTES: usize = 72;

/// A znode, or the difference between two of its states.
#[derive(Clone)]
pub(crate) struct Item {
    pub(crate) kind: EntryKind,
    pub(crate) path: Box<str>,
    pub(crate) detail: String,
    pub(crate) before: Option<Arc<Node>>,
    pub(crate) after: Option<Arc<Node>>,
}

impl Item {
    /// `None` if the znode exists in neither state. The detail of an update is empty if the content is equal.
    pub(crate) fn change(path: &str, before: Option<&Arc<Node>>, after: Option<&Arc<Node>>) -> Option<Item> {
        let (kind, detail) = match (before, after) {
            (None, None) => return None,
            (None, Some(_)) => (EntryKind::Create, String::new()),
            (Some(_), None) => (EntryKind::Delete, String::new()),
            (Some(before), Some(after)) => (EntryKind::Update, before.differences(after).join(", ")),
        };
        Some(Item { kind, path: path.into(), detail, before: before.cloned(), after: after.cloned() })
    }

    pub(crate) fn is_unchanged(&self) -> bool {
        self.kind == EntryKind::Update && self.detail.is_empty()
    }

    pub(crate) fn note(kind: EntryKind, path: &str, detail: &str) -> Item {
        Item { kind, path: path.into(), detail: detail.to_owned(), before: None, after: None }
    }

    pub(crate) fn denied(path: &str) -> Item {
        Item::note(EntryKind::Denied, path, "no READ permission")
    }

    /// Whether it leaves a persistent znode unrepaired without being a conflict.
    pub(crate) fn skips_persistent_znode(&self) -> bool {
        self.kind == EntryKind::Skip && self.detail != EPHEMERAL
    }

    pub(crate) fn set_conflict(&mut self, reason: impl ToString) {
        (self.kind, self.detail) = (EntryKind::Conflict, reason.to_string());
    }

    pub(crate) fn memory(&self) -> usize {
        self.before.iter().chain(&self.after).map(|node| node.memory(&self.path)).sum()
    }
}

pub(crate) struct ResponseBuilder {
    access: Access,
    pub(crate) response: HistoryResponse,
    pub(crate) limit: usize,
    pub(crate) data_bytes_max: usize,
    bytes: usize,
}

impl ResponseBuilder {
    pub(crate) fn new(access: &Access, request: &HistoryRequest, from: Zxid, to: Zxid) -> ResponseBuilder {
        ResponseBuilder {
            access: access.clone(),
            response: HistoryResponse { from_zxid: from.0, to_zxid: to.0, ..HistoryResponse::default() },
            limit: request.limit.try_into().unwrap_or(0),
            data_bytes_max: request.data_bytes_max.try_into().unwrap_or(0),
            bytes: 0,
        }
    }

    /// Counts the item, and returns its entry unless it is omitted.
    pub(crate) fn push(&mut self, item: &Item) -> Option<&mut Entry> {
        self.response.changes += i32::from(item.kind.is_change());
        self.response.failures += i32::from(item.kind.is_failure());
        if self.response.entries.len() >= self.limit || self.bytes >= RESPONSE_BYTES_MAX {
            self.response.truncated = true;
            return None;
        }
        self.bytes += FIXED_BYTES + item.path.len() + item.detail.len();
        let [before, after] =
            [&item.before, &item.after].map(|node| Some(self.encode(&item.path, node.as_ref()?)));
        let (path, detail) = (item.path.to_string().into(), item.detail.clone().into());
        self.response.entries.push(Entry {
            kind: item.kind,
            path,
            detail,
            before,
            after,
            ..Entry::default()
        });
        self.response.entries.last_mut()
    }

    fn encode(&mut self, path: &str, node: &Node) -> Box<ZnodeState> {
        let data = node.data.as_ref().map(|data| data.slice(..data.len().min(self.data_bytes_max)));
        self.bytes += FIXED_BYTES + data.as_ref().map_or(0, |data| data.len());
        let mut acl = Vec::new();
        for entry in self.access.visible_acl(path, node).entries() {
            self.bytes += 3 * size_of::<i32>() + entry.id.size();
            let id = jute::Id {
                scheme: Some(entry.id.scheme.to_string().into()),
                id: Some(entry.id.id.to_string().into()),
            };
            acl.push(jute::Acl { perms: entry.perms.0, id });
        }
        acl.shrink_to_fit();
        let stat =
            node.stat.for_client(node.owner, node.data_length, node.children).without_children(node.unlisted);
        Box::new(ZnodeState { data, acl, stat: ensemble::stat_to_wire(&stat) })
    }
}
