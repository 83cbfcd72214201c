//! Owns what a znode is beside its name and data: a compact node.
//! Invariants: a node is 40 bytes, and what most nodes don't have is in a box; a node says the same wherever it keeps it.

use std::num::NonZeroU16;

use crate::acl_table::AclId;
use crate::ids::Zxid;
use crate::owner::Owner;
use crate::stat::RawStat;
use crate::text::Span;

/// The number of a node in its [`crate::slab::Slab`].
pub(crate) type NodeId = u32;

/// No node: the root's parent.
pub(crate) const NO_NODE: NodeId = u32::MAX;

/// A znode.
pub(crate) struct Node {
    kind: Kind,
    /// The parent; [`NO_NODE`] for the root.
    pub(crate) parent: NodeId,
    /// The node's place in the parent's list of children.
    pub(crate) place: u32,
    /// Where its name and data are.
    pub(crate) text: Span,
    czxid: Low,
    ctime_ms: Low,
}

/// Whether a node has what most don't.
enum Kind {
    /// It was never more than a leaf of its own with data. All that it says nothing of has an ordinary value.
    Plain {
        change: Change,
        acl: ShortAcl,
    },
    Rare(Box<Rare>),
}

/// The number of an ACL and 1, so that zero is left to tell the kinds of nodes apart and a [`Kind`] takes no more than what it holds.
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

/// The lower 48 bits of a number. The others are 0 for every offset and time that there will be; a node of which that isn't true has them
/// in its rare half.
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

/// The last change of a node's data, told by how far it lies behind the node's creation.
#[derive(Clone, Copy)]
struct Change {
    zxid: Distance,
    time_ms: Distance,
    version: u16,
    /// How far the last record about the node is behind that of the change.
    ahead: u16,
}

impl Change {
    /// `None` if a node needs a rare half to tell it.
    fn of(created: (i64, i64), version: i32, zxid: Zxid, time_ms: i64, last_offset: i64) -> Option<Change> {
        Some(Change {
            zxid: Distance::between(created.0, zxid.0)?,
            time_ms: Distance::between(created.1, time_ms)?,
            version: u16::try_from(version).ok()?,
            ahead: u16::try_from(last_offset.checked_sub(zxid.0)?).ok()?,
        })
    }
}

/// How far a number lies behind another one: up to 2^40, which are 34 years of milliseconds and a year of 34,000 transactions a second.
#[derive(Clone, Copy)]
struct Distance([u8; 5]);

impl Distance {
    /// `None` if it is negative or too far.
    fn between(from: i64, to: i64) -> Option<Distance> {
        let [a, b, c, d, e, rest @ ..] = u64::try_from(to.checked_sub(from)?).ok()?.to_le_bytes();
        (rest == [0; 3]).then_some(Distance([a, b, c, d, e]))
    }

    fn behind(self, from: i64) -> i64 {
        let [a, b, c, d, e] = self.0;
        from + i64::from_le_bytes([a, b, c, d, e, 0, 0, 0])
    }
}

/// What most nodes don't have: children, an owner, changes of them or of the ACL, a last record that isn't that of the data, data that
/// was changed very often or long after the node was made.
struct Rare {
    mzxid: i64,
    mtime_ms: i64,
    pzxid: i64,
    owner: i64,
    /// Offset of the last record about the node.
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

    /// Offset of the last record about the node.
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

    /// Gives the node other counters by a record at `offset`.
    pub(crate) fn set_counters(&mut self, version: i32, cversion: i32, offset: i64) {
        let stat = self.raw_stat();
        self.data_changed(version, stat.mzxid, stat.mtime_ms, offset);
        if cversion != stat.cversion {
            self.rare_mut().cversion = cversion;
        }
    }

    /// Notes the last change of the data, and that the last record about the node is at `offset`.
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

    /// Gives the node another ACL by a record at `offset`; the ACL before is returned.
    pub(crate) fn set_acl(&mut self, acl: AclId, aversion: i32, offset: i64) -> AclId {
        let rare = self.rare_mut();
        rare.aversion = aversion;
        rare.last_offset = offset;
        std::mem::replace(&mut rare.acl, acl)
    }

    /// Notes that a child came, which is counted, or went.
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

    /// Enters a child; its place is returned.
    pub(crate) fn add_child(&mut self, child: NodeId) -> u32 {
        let children = &mut self.rare_mut().children.get_or_insert_default().0;
        children.push(child);
        u32::try_from(children.len() - 1).expect("there are fewer than 2^32 nodes")
    }

    /// Takes out the child at a place. The last one moves there and is returned, if it was another one.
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

    /// Takes everything but the place in the tree, the name and the data from `other`.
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
    fn a_node_is_40_bytes_and_its_rare_half_72() {
        assert_eq!((size_of::<Node>(), size_of::<Rare>()), (40, 72));
    }

    #[test]
    fn what_a_node_says_does_not_depend_on_where_it_is_kept() {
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
            let said = |node: &Node| (node.owner(), node.raw_stat(), node.last_offset(), node.acl());
            let before = said(&node);
            assert_eq!(before, (owner, stat, offset, AclId::default()));
            node.rare_mut();
            assert_eq!(said(&node), before);
            for (version, zxid, time_ms) in
                [(4, 80_000, 9), (-1, 80_000, 9), (4, 1 << 41, 9), (4, 80_000, -1)]
            {
                node.data_changed(version, Zxid(zxid), time_ms, zxid + 1);
                let RawStat { mzxid, mtime_ms, version: said, .. } = node.raw_stat();
                assert_eq!((said, mzxid.0, mtime_ms, node.last_offset()), (version, zxid, time_ms, zxid + 1));
            }
        }
    }

    #[test]
    fn a_change_far_from_the_creation_is_kept_as_it_is() {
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
            let RawStat { mzxid, mtime_ms, version: said, pzxid, .. } = node.raw_stat();
            assert_eq!((said, mzxid.0, mtime_ms, pzxid.0), (version, zxid, time_ms, 5));
            assert_eq!(node.last_offset(), zxid);
        }
    }
}
