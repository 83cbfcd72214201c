//! The znodes that belong to Kafka or to the server, which no restore or undo changes.
use crate::replay::is_within;
use crate::znodes::{QUOTA, ZOOKEEPER};
use controller::layout::{self, PROTECTED_ROOTS, SHARED_ROOTS};
use ensemble::{Chroot, ZNODES_TOPIC};
use tree::Tree;

#[derive(Default)]
pub(crate) struct Reserved {
    /// Kafka's subtrees.
    pub(crate) subtrees: Vec<String>,
    /// Kafka's znodes whose other children belong to applications.
    pub(crate) shared: Vec<String>,
}

impl Reserved {
    pub(crate) fn of(tree: &Tree) -> Reserved {
        Reserved::below(&Reserved::chroot_of(tree))
    }

    pub(crate) fn chroot_of(tree: &Tree) -> Option<Chroot> {
        match tree.get(&layout::topic_path(ZNODES_TOPIC)) {
            Some(_) => Some(Chroot::default()),
            None => tree
                .get(&format!("{ZOOKEEPER}/kafka"))
                .and_then(|node| Chroot::parse(str::from_utf8(node.data()?).ok()?)),
        }
    }

    /// For Kafka clusters with these chroots.
    pub(crate) fn below<'c>(chroots: impl IntoIterator<Item = &'c Chroot>) -> Reserved {
        let mut reserved = Reserved::default();
        for chroot in chroots {
            for root in PROTECTED_ROOTS {
                let path = chroot.full(root).into_owned();
                match SHARED_ROOTS.iter().find(|(shared, _)| *shared == root) {
                    Some((_, names)) => {
                        reserved.subtrees.extend(names.iter().map(|name| format!("{path}/{name}")));
                        reserved.shared.push(path);
                    }
                    None => reserved.subtrees.push(path),
                }
            }
        }
        reserved
    }

    /// If `path` is reserved, the path under which it is reported, and what it is.
    pub(crate) fn find<'p>(&self, path: &'p str) -> Option<(&'p str, &'static str)> {
        let subtree = self.subtrees.iter().find(|root| is_within(path, root));
        if let Some(root) = subtree.or_else(|| self.shared.iter().find(|root| *root == path)) {
            return Some((&path[..root.len()], "Kafka metadata"));
        }
        (is_within(path, ZOOKEEPER) && !is_within(path, QUOTA)).then_some((path, "maintained by the server"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kafkas_own_znodes_are_reserved() {
        let reserved = Reserved::below(&Chroot::parse("/k"));
        let find = |path: &str| reserved.find(&format!("/k{path}")).map(|(root, _)| root.to_owned());
        let created_later = [
            layout::BALANCE_REQUEST,
            layout::CLUSTER_ID,
            layout::CLUSTER_LEVEL,
            layout::CONTROLLER,
            layout::INCARNATIONS,
            layout::NODE_STATES,
            layout::PREFERRED_ELECTION,
            layout::REASSIGN_PARTITIONS,
            layout::TOKENS,
        ];
        for path in layout::PERSISTENT_PATHS.into_iter().chain(created_later) {
            assert_eq!(find(path).is_some(), path != "/consumers", "{path}");
        }
        assert_eq!(find("/config/topics/orders").as_deref(), Some("/k/config/topics"));
        for path in ["/config/shop/timeout", "/config/topics2", "/admin/app", "/cluster/app", "/feature/flag"]
        {
            assert_eq!(find(path), None, "{path}");
        }
        assert_eq!(reserved.find("/config/topics"), None);
    }
}
