//! What a client may see of earlier states.
//!
//! Invariant: a client sees a znode only if it has READ under the ACL of that time and under the current one, on
//! the znode and on each ancestor up to the path that it asked for. Digests need ADMIN under both ACLs.
use crate::replay::{Node, State, ancestry};
use ensemble::{Ensemble, Identities};
use tree::{AclList, Perms};

#[derive(Clone)]
pub(crate) struct Access {
    pub(crate) ensemble: Ensemble,
    pub(crate) identities: Identities,
}

impl Access {
    pub(crate) fn permits(&self, acl: &AclList, perm: Perms) -> bool {
        tree::permits(acl, &self.identities, perm, &self.ensemble.config().tree)
    }

    pub(crate) fn current_acl(&self, path: &str) -> Option<AclList> {
        self.ensemble.read(|view| view.tree().get(path).map(|node| node.acl().clone()))
    }

    /// True if the znode does not exist now.
    pub(crate) fn permits_now(&self, path: &str, perm: Perms) -> bool {
        self.current_acl(path).is_none_or(|acl| self.permits(&acl, perm))
    }

    /// The topmost znode from `root` down to `path` that the client may not read in one of `states`, or now.
    /// The client may know its name.
    pub(crate) fn first_denied<'p>(
        &self,
        states: &[State<'_>],
        root: &str,
        path: &'p str,
    ) -> Option<&'p str> {
        let is_denied = |path: &&str| {
            states
                .iter()
                .filter_map(|state| state.get(path))
                .any(|node| !self.permits(&node.acl, Perms::READ))
                || !self.permits_now(path, Perms::READ)
        };
        ancestry(path).take_while(|path| path.len() >= root.len()).filter(is_denied).last()
    }

    pub(crate) fn visible_acl(&self, path: &str, node: &Node) -> AclList {
        let is_admin = || self.permits(&node.acl, Perms::ADMIN) && self.permits_now(path, Perms::ADMIN);
        if node.acl.is_open() || is_admin() { node.acl.clone() } else { tree::masked(&node.acl) }
    }
}
