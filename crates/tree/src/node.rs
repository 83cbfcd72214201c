//! The compact representation of a znode, without its name and data.
//!
//! Invariants: a node is 40 bytes, and rarely used fields are boxed. A node's accessors return the same values in either
//! representation. Tested in `crates/tree/tests/suite/properties.rs`.

use std::num::NonZeroU16;

use crate::acl_table::AclId;
use crate::ids::Zxid;
use crate::owner::Owner;
use crate::stat::RawStat;
use crate::text::Span;

/// The index of a node in its [`crate::slab::Slab`].
pub(crate) type NodeId = u32;

/// No node: the root's parent.
pub(crate) const NO_NODE: NodeId = u32::MAX;

/// A znode.
pub(crate) struct Node {
    kind: Kind,
    /// The parent; [`NO_NODE`] for the root.
    pub(crate) parent: NodeId,
    /// The node's index in its parent's list of children.
    pub(crate) place: u32,
    /// The location of its name and data.
    pub(crate) text: Span,
    czxid: Low,
    ctime_ms: Low,
}

/// Whether a node has the rarely used fields.
enum Kind {
    /// A node that has only ever been a persistent leaf with data. All omitted fields have their default values.
    Plain {
        change: Change,
        acl: ShortAcl,
    },
    Rare(Box<Rare>),
}

/// An ACL's ID plus 1. Zero is the niche that distinguishes the variants, so that a [`Kind`] is no larger than its contents.
#[derive(Clone, Copy)]
struct ShortAcl(NonZeroU16);

impl ShortAcl {
    fn of(acl: AclId) -> Option<ShortAcl> {
        NonZeroU16::new(acl.short()?.wrapping_add(1)).map(ShortAcl)
    }

    fn id(self) -> AclId {
        AclId::from_short(self.0.get() - 1)
    }
}

/// The lower 48 bits of a number. The upper bits are 0 for every realistic offset and time. A node for which they are not stores
/// them in its rare fields.
#[derive(Clone, Copy)]
struct Low([u8; 6]);

impl Low {
    fn split(number: i64) -> (Low, High) {
        let [a, b, c, d, e, f, high @ ..] = number.to_le_bytes();
        (Low([a, b, c, d, e, f]), High(high))
    }

    fn join(self, High([g, h]): High) -> i64 {
        let [a, b, c, d, e, f] = self.0;
        i64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}

/// The upper 16 bits of a number.
#[derive(Clone, Copy, Default, PartialEq)]
struct High([u8; 2]);

/// The last change of a node's data, relative to the node's creation.
#[derive(Clone, Copy)]
struct Change {
    zxid: Distance,
    time_ms: Distance,
    version: u16,
    /// The offset of the node's last record, relative to the zxid of the change.
    ahead: u16,
}

impl Change {
    /// Returns `None` if the values need the rare fields.
    fn of(created: (i64, i64), version: i32, zxid: Zxid, time_ms: i64, last_offset: i64) -> Option<Change> {
        Some(Change {
            zxid: Distance::between(created.0, zxid.0)?,
            time_ms: Distance::between(created.1, time_ms)?,
            version: u16::try_from(version).ok()?,
            ahead: u16::try_from(last_offset.checked_sub(zxid.0)?).ok()?,
        })
    }
}

/// A non-negative difference below 2^40, which is 34 years in milliseconds, or a year of 34,000 transactions per second.
#[derive(Clone, Copy)]
struct Distance([u8; 5]);

impl Distance {
    /// Returns `None` if it is negative or too large.
    fn between(from: i64, to: i64) -> Option<Distance> {
        let [a, b, c, d, e, rest @ ..] = u64::try_from(to.checked_sub(from)?).ok()?.to_le_bytes();
        (rest == [0; 3]).then_some(Distance([a, b, c, d, e]))
    }

    fn behind(self, from: i64) -> i64 {
        let [a, b, c, d, e] = self.0;
        from + i64::from_le_bytes([a, b, c, d, e, 0, 0, 0])
    }
}

/// The fields that most nodes do not need. They hold children, an owner, child or ACL changes, a last record other than the
/// data's, or data that was changed very often or long after creation.
struct Rare {
    mzxid: i64,
    mtime_ms: i64,
    pzxid: i64,
    owner: i64,
    /// The offset of the node's last record.
    last_offset: i64,
    /// The children in no particular order.
    children: Option<Box<Children>>,
    version: i32,
    cversion: i32,
    aversion: i32,
    acl: AclId,
    czxid: High,
    ctime_ms: High,
}

/// The list has a type of its own so that a childless node pays for one pointer only.
#[derive(Default)]
struct Children(Vec<NodeId>);

impl Node {
    /// The parent of a slot without a node.
    pub(crate) const VACANT: NodeId = u32::MAX - 1;

    pub(crate) fn new(parent: NodeId, acl: AclId, owner: Owner, stat: &RawStat, last_offset: i64) -> Node {
        let (czxid, czxid_high) = Low::split(stat.czxid.0);
        let (ctime_ms, ctime_ms_high) = Low::split(stat.ctime_ms);
        let is_ordinary = owner == Owner::Persistent
            && (stat.pzxid, stat.cversion, stat.aversion) == (stat.czxid, 0, 0)
            && (czxid_high, ctime_ms_high) == Default::default();
        let created = (stat.czxid.0, stat.ctime_ms);
        let change = Change::of(created, stat.version, stat.mzxid, stat.mtime_ms, last_offset);
        let kind = match (change, ShortAcl::of(acl)) {
            (Some(change), Some(acl)) if is_ordinary => Kind::Plain { change, acl },
            _ => Kind::Rare(Box::new(Rare {
                mzxid: stat.mzxid.0,
                mtime_ms: stat.mtime_ms,
                pzxid: stat.pzxid.0,
                owner: owner.to_raw(),
                last_offset,
                children: None,
                version: stat.version,
                cversion: stat.cversion,
                aversion: stat.aversion,
                acl,
                czxid: czxid_high,
                ctime_ms: ctime_ms_high,
            })),
        };
        Node { kind, parent, place: 0, text: Span::default(), czxid, ctime_ms }
    }

    pub(crate) fn vacant() -> Node {
        Node::new(Node::VACANT, AclId::default(), Owner::Persistent, &RawStat::default(), 0)
    }

    pub(crate) fn is_vacant(&self) -> bool {
        self.parent == Node::VACANT
    }

    fn rare(&self) -> Option<&Rare> {
        match &self.kind {
            Kind::Plain { .. } => None,
            Kind::Rare(rare) => Some(rare),
        }
    }

    fn rare_mut(&mut self) -> &mut Rare {
        if let Kind::Plain { acl, .. } = self.kind {
            let stat = self.raw_stat();
            self.kind = Kind::Rare(Box::new(Rare {
                mzxid: stat.mzxid.0,
                mtime_ms: stat.mtime_ms,
                pzxid: stat.pzxid.0,
                owner: Owner::Persistent.to_raw(),
                last_offset: self.last_offset(),
                children: None,
                version: stat.version,
                cversion: stat.cversion,
                aversion: stat.aversion,
                acl: acl.id(),
                czxid: High::default(),
                ctime_ms: High::default(),
            }));
        }
        match &mut self.kind {
            Kind::Rare(rare) => rare,
            Kind::Plain { .. } => unreachable!("the node has just got a rare half"),
        }
    }

    pub(crate) fn czxid(&self) -> Zxid {
        Zxid(self.czxid.join(self.rare().map_or(High::default(), |rare| rare.czxid)))
    }

    fn ctime_ms(&self) -> i64 {
        self.ctime_ms.join(self.rare().map_or(High::default(), |rare| rare.ctime_ms))
    }

    pub(crate) fn owner(&self) -> Owner {
        self.rare().map_or(Owner::Persistent, |rare| Owner::from_raw(rare.owner))
    }

    pub(crate) fn acl(&self) -> AclId {
        match &self.kind {
            Kind::Plain { acl, .. } => acl.id(),
            Kind::Rare(rare) => rare.acl,
        }
    }

    /// The offset of the node's last record.
    pub(crate) fn last_offset(&self) -> i64 {
        match &self.kind {
            Kind::Plain { change, .. } => change.zxid.behind(self.czxid().0) + i64::from(change.ahead),
            Kind::Rare(rare) => rare.last_offset,
        }
    }

    pub(crate) fn set_last_offset(&mut self, offset: i64) {
        let stat = self.raw_stat();
        self.data_changed(stat.version, stat.mzxid, stat.mtime_ms, offset);
    }

    /// Sets the node's counters from a record at `offset`.
    pub(crate) fn set_counters(&mut self, version: i32, cversion: i32, offset: i64) {
        let stat = self.raw_stat();
        self.data_changed(version, stat.mzxid, stat.mtime_ms, offset);
        if cversion != stat.cversion {
            self.rare_mut().cversion = cversion;
        }
    }

    /// Records a change of the data by a record at `offset`.
    pub(crate) fn data_changed(&mut self, version: i32, zxid: Zxid, time_ms: i64, offset: i64) {
        let created = (self.czxid().0, self.ctime_ms());
        if let Kind::Plain { change, .. } = &mut self.kind
            && let Some(new) = Change::of(created, version, zxid, time_ms, offset)
        {
            *change = new;
            return;
        }
        let rare = self.rare_mut();
        rare.version = version;
        rare.mzxid = zxid.0;
        rare.mtime_ms = time_ms;
        rare.last_offset = offset;
    }

    /// Sets the node's ACL from a record at `offset`, and returns the previous ACL.
    pub(crate) fn set_acl(&mut self, acl: AclId, aversion: i32, offset: i64) -> AclId {
        let rare = self.rare_mut();
        rare.aversion = aversion;
        rare.last_offset = offset;
        std::mem::replace(&mut rare.acl, acl)
    }

    /// Records that a child was created (`counted`) or deleted.
    pub(crate) fn children_changed(&mut self, zxid: Zxid, counted: bool) {
        let rare = self.rare_mut();
        rare.pzxid = zxid.0;
        if counted {
            rare.cversion = rare.cversion.wrapping_add(1);
        }
    }

    pub(crate) fn children(&self) -> &[NodeId] {
        let children = self.rare().and_then(|rare| rare.children.as_ref());
        children.map_or(&[], |children| &children.0)
    }

    /// Adds a child and returns its index.
    pub(crate) fn add_child(&mut self, child: NodeId) -> u32 {
        let children = &mut self.rare_mut().children.get_or_insert_default().0;
        children.push(child);
        u32::try_from(children.len() - 1).expect("there are fewer than 2^32 nodes")
    }

    /// Removes the child at an index. The last child moves there and is returned, unless it is the removed one.
    pub(crate) fn remove_child(&mut self, place: u32) -> Option<NodeId> {
        let rare = self.rare_mut();
        let children = &mut rare.children.as_mut()?.0;
        children.swap_remove(place as usize);
        let moved = children.get(place as usize).copied();
        if children.is_empty() {
            rare.children = None;
        } else if children.capacity() > 64 && children.len() < children.capacity() / 4 {
            children.shrink_to(children.len() * 2);
        }
        moved
    }

    pub(crate) fn raw_stat(&self) -> RawStat {
        let (czxid, ctime_ms) = (self.czxid(), self.ctime_ms());
        match &self.kind {
            Kind::Plain { change, .. } => RawStat {
                czxid,
                mzxid: Zxid(change.zxid.behind(czxid.0)),
                pzxid: czxid,
                ctime_ms,
                mtime_ms: change.time_ms.behind(ctime_ms),
                version: i32::from(change.version),
                cversion: 0,
                aversion: 0,
            },
            Kind::Rare(rare) => RawStat {
                czxid,
                mzxid: Zxid(rare.mzxid),
                pzxid: Zxid(rare.pzxid),
                ctime_ms,
                mtime_ms: rare.mtime_ms,
                version: rare.version,
                cversion: rare.cversion,
                aversion: rare.aversion,
            },
        }
    }

    /// Takes everything from `other` except the position in the tree, the name and the data.
    pub(crate) fn fill_from(&mut self, other: Node) {
        let children = match &mut self.kind {
            Kind::Plain { .. } => None,
            Kind::Rare(rare) => rare.children.take(),
        };
        *self = Node { parent: self.parent, place: self.place, text: self.text, ..other };
        if children.is_some() {
            self.rare_mut().children = children;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_40_bytes_and_its_rare_fields_72() {
        assert_eq!((size_of::<Node>(), size_of::<Rare>()), (40, 72));
    }

    #[test]
    fn a_nodes_values_do_not_depend_on_its_representation() {
        let stat = |pzxid, cversion| RawStat {
            czxid: Zxid(5),
            mzxid: Zxid(70_000),
            pzxid: Zxid(pzxid),
            ctime_ms: 1,
            mtime_ms: 2,
            version: 3,
            cversion,
            aversion: 0,
        };
        let created = |zxid, time_ms| {
            let zxid = Zxid(zxid);
            RawStat {
                czxid: zxid,
                mzxid: zxid,
                pzxid: zxid,
                ctime_ms: time_ms,
                mtime_ms: time_ms,
                ..RawStat::default()
            }
        };
        let far = i64::from(u16::MAX) + 1;
        for (owner, stat, offset, is_rare) in [
            (Owner::Persistent, stat(5, 0), 70_000, false),
            (Owner::Persistent, stat(5, 0), 70_000 + far - 1, false),
            (Owner::Persistent, stat(5, 0), 70_000 + far, true),
            (Owner::Persistent, stat(5, 0), 69_999, true),
            (Owner::Persistent, stat(5, 0), i64::MIN, true),
            (Owner::Persistent, stat(6, 0), 70_000, true),
            (Owner::Persistent, stat(5, 1), 70_000, true),
            (Owner::Container, stat(5, 0), 70_000, true),
            (Owner::Persistent, RawStat { version: i32::from(u16::MAX) + 1, ..stat(5, 0) }, 70_000, true),
            (Owner::Persistent, RawStat { mtime_ms: 0, ..stat(5, 0) }, 70_000, true),
            (Owner::Persistent, RawStat { mtime_ms: 1 << 40, ..stat(5, 0) }, 70_000, false),
            (Owner::Persistent, RawStat { mtime_ms: (1 << 40) + 1, ..stat(5, 0) }, 70_000, true),
            (Owner::Persistent, created((1 << 48) - 1, (1 << 48) - 1), (1 << 48) - 1, false),
            (Owner::Persistent, created(1 << 48, 1), 1 << 48, true),
            (Owner::Persistent, created(1, 1 << 48), 1, true),
            (Owner::Persistent, created(-1, -1), -1, true),
            (Owner::Persistent, created(i64::MIN, i64::MAX), i64::MIN, true),
        ] {
            let mut node = Node::new(1, AclId::default(), owner, &stat, offset);
            assert_eq!(node.rare().is_some(), is_rare, "{owner:?} {stat:?} {offset}");
            let summary = |node: &Node| (node.owner(), node.raw_stat(), node.last_offset(), node.acl());
            let before = summary(&node);
            assert_eq!(before, (owner, stat, offset, AclId::default()));
            node.rare_mut();
            assert_eq!(summary(&node), before);
            for (version, zxid, time_ms) in
                [(4, 80_000, 9), (-1, 80_000, 9), (4, 1 << 41, 9), (4, 80_000, -1)]
            {
                node.data_changed(version, Zxid(zxid), time_ms, zxid + 1);
                let RawStat { mzxid, mtime_ms, version: summary, .. } = node.raw_stat();
                assert_eq!(
                    (summary, mzxid.0, mtime_ms, node.last_offset()),
                    (version, zxid, time_ms, zxid + 1)
                );
            }
        }
    }

    #[test]
    fn a_change_long_after_the_creation_is_preserved() {
        let stat = RawStat { czxid: Zxid(5), mzxid: Zxid(5), pzxid: Zxid(5), ..RawStat::default() };
        for (version, zxid, time_ms, is_rare) in [
            (1, 6, 7, false),
            (65_535, 6, 7, false),
            (65_536, 6, 7, true),
            (1, 1 << 41, 7, true),
            (1, 6, -7, true),
        ] {
            let mut node = Node::new(1, AclId::default(), Owner::Persistent, &stat, 5);
            node.data_changed(version, Zxid(zxid), time_ms, zxid);
            assert_eq!(node.rare().is_some(), is_rare, "{version} {zxid} {time_ms}");
            let RawStat { mzxid, mtime_ms, version: summary, pzxid, .. } = node.raw_stat();
            assert_eq!((summary, mzxid.0, mtime_ms, pzxid.0), (version, zxid, time_ms, 5));
            assert_eq!(node.last_offset(), zxid);
        }
    }
}
