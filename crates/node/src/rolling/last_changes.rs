//! Checks that the tree of a running Apache ZooKeeper server contains the last changes of a node's tree.
//!
//! Digests cannot show that on the way back: a server reports them only for transactions that it has executed since its start, which
//! no node has. The stats of the znodes show it with every release, because their zxids and versions never fall.
use std::collections::BinaryHeap;
use tree::{NodeRef, Tree, Zxid};

/// How many of the most recently changed znodes are compared.
const CHANGES_MAX: usize = 256;

/// The fields of a stat that an export keeps, and that show the order of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Versions {
    pub(super) czxid: Zxid,
    pub(super) mzxid: Zxid,
    pub(super) pzxid: Zxid,
    pub(super) version: i32,
    pub(super) mtime_ms: i64,
}

impl Versions {
    fn of(znode: NodeRef<'_>) -> Versions {
        let tree::RawStat { czxid, mzxid, pzxid, version, mtime_ms, .. } = znode.raw_stat();
        Versions { czxid, mzxid, pzxid, version, mtime_ms }
    }

    /// Whether later transactions can turn `earlier` into these.
    fn continues(&self, earlier: &Versions) -> bool {
        if self.czxid != earlier.czxid {
            return self.czxid > earlier.mzxid.max(earlier.pzxid);
        }
        let has_data = match self.mzxid == earlier.mzxid {
            true => (self.version, self.mtime_ms) == (earlier.version, earlier.mtime_ms),
            false => self.mzxid > earlier.mzxid && self.version.wrapping_sub(earlier.version) > 0,
        };
        has_data && self.pzxid >= earlier.pzxid
    }
}

/// A server's response for one znode.
#[derive(Clone, Copy, Debug)]
pub(super) enum Found {
    Present(Versions),
    Missing,
    /// An ACL hides it.
    Unreadable,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    /// The last zxid of the znode, so that the oldest change is the greatest.
    age: std::cmp::Reverse<Zxid>,
    path: String,
    versions: Versions,
    /// The `pzxid` of its parent.
    parent_pzxid: Zxid,
}

/// The persistent znodes whose data or children have changed last.
pub(super) struct LastChanges(Vec<Change>);

impl LastChanges {
    /// Reads the whole tree except `/zookeeper`, which each program maintains by itself.
    pub(super) fn of(tree: &Tree) -> LastChanges {
        let mut newest: BinaryHeap<Change> = BinaryHeap::new();
        let mut parents = Vec::from_iter(tree.get("/").map(|root| (String::new(), root)));
        while let Some((parent_path, parent)) = parents.pop() {
            for znode in parent.child_nodes() {
                // An export omits the ephemeral znodes of nodes.
                let is_ephemeral = matches!(znode.owner(), tree::Owner::Session(_));
                if is_ephemeral || (parent_path.is_empty() && znode.name() == "zookeeper") {
                    continue;
                }
                let (versions, path) = (Versions::of(znode), || format!("{parent_path}/{}", znode.name()));
                let age = std::cmp::Reverse(versions.mzxid.max(versions.pzxid));
                if newest.len() < CHANGES_MAX || newest.peek().is_some_and(|oldest| age < oldest.age) {
                    newest.push(Change {
                        age,
                        path: path(),
                        versions,
                        parent_pzxid: parent.raw_stat().pzxid,
                    });
                }
                if newest.len() > CHANGES_MAX {
                    newest.pop();
                }
                if znode.child_count() > 0 {
                    parents.push((path(), znode));
                }
            }
        }
        LastChanges(newest.into_sorted_vec())
    }

    /// The znodes to read, in this order. Each is followed by its parent, so that the parent shows a concurrent deletion.
    pub(super) fn paths(&self) -> Vec<String> {
        let parent = |path: &str| path[..path.rfind('/').unwrap_or(0).max(1)].to_owned();
        self.0.iter().flat_map(|it| [it.path.clone(), parent(&it.path)]).collect()
    }

    /// A znode whose last change the server lacks. `found` has its responses for [`LastChanges::paths`].
    pub(super) fn first_lost(&self, found: &[Found]) -> Option<&str> {
        let is_lost = |(change, found): &(&Change, &[Found])| match found {
            [Found::Present(theirs), _] => !theirs.continues(&change.versions),
            // A later deletion would have changed the parent.
            [Found::Missing, Found::Present(parent)] => parent.pzxid <= change.parent_pzxid,
            _ => false,
        };
        self.0.iter().zip(found.chunks(2)).find(is_lost).map(|(change, _)| change.path.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(czxid: i64, mzxid: i64, pzxid: i64, version: i32) -> Versions {
        Versions { czxid: Zxid(czxid), mzxid: Zxid(mzxid), pzxid: Zxid(pzxid), version, mtime_ms: mzxid }
    }

    #[test]
    fn a_change_is_lost_unless_later_transactions_explain_the_stat() {
        let ours = versions(10, 20, 15, 5);
        let age = std::cmp::Reverse(ours.mzxid);
        let changes =
            LastChanges(vec![Change { age, path: "/a".to_owned(), versions: ours, parent_pzxid: Zxid(12) }]);
        assert_eq!(changes.paths(), ["/a", "/"]);
        let (present, parent) = (Found::Present, |pzxid| Found::Present(versions(0, 0, pzxid, 0)));
        for (case, found, is_lost) in [
            ("unchanged", [present(ours), parent(12)], false),
            ("changed later", [present(versions(10, 90, 91, 6)), parent(12)], false),
            ("recreated later", [present(versions(90, 90, 90, 0)), parent(90)], false),
            ("deleted later", [Found::Missing, parent(90)], false),
            ("deleted with its parent", [Found::Missing, Found::Missing], false),
            ("hidden", [Found::Unreadable, parent(5)], false),
            ("older data", [present(versions(10, 19, 15, 4)), parent(12)], true),
            ("older children", [present(versions(10, 20, 14, 5)), parent(12)], true),
            ("older data that was changed later", [present(versions(10, 90, 15, 3)), parent(12)], true),
            ("never created", [Found::Missing, parent(5)], true),
            ("another history", [present(Versions { mtime_ms: 0, ..ours }), parent(12)], true),
        ] {
            assert_eq!(changes.first_lost(&found).is_some(), is_lost, "{case}");
        }
    }
}
