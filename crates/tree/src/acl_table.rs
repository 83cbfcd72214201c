//! Interns the distinct ACLs of a tree, so that a node stores only an ID.
//!
//! Invariants: an entry lives as long as a node uses it. ID 0 is `world:anyone:cdrwa` and always exists.

use hashbrown::HashMap;

use crate::acl::AclList;
use crate::auth;

/// The ID of an ACL in an [`AclTable`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AclId(u32);

impl AclId {
    /// The ID as a `u16`, if it fits, as almost all do.
    pub(crate) fn short(self) -> Option<u16> {
        u16::try_from(self.0).ok()
    }

    pub(crate) fn from_short(short: u16) -> AclId {
        AclId(u32::from(short))
    }
}

const OPEN: AclId = AclId(0);

#[derive(Debug)]
struct Entry {
    acl: AclList,
    uses: u32,
    is_private: bool,
    has_secrets: bool,
}

/// Interned ACLs with their reference counts.
#[derive(Debug)]
pub(crate) struct AclTable {
    entries: Vec<Entry>,
    numbers: HashMap<AclList, AclId>,
    free: Vec<AclId>,
}

impl AclTable {
    pub(crate) fn new() -> AclTable {
        let open = AclList::open();
        AclTable {
            entries: vec![Entry { acl: open.clone(), uses: 1, is_private: false, has_secrets: false }],
            numbers: HashMap::from([(open, OPEN)]),
            free: Vec::new(),
        }
    }

    /// Adds a reference to `acl` and returns its ID.
    pub(crate) fn acquire(&mut self, acl: &AclList) -> AclId {
        if acl.is_open() {
            return OPEN;
        }
        if let Some(&id) = self.numbers.get(acl) {
            self.entries[id.0 as usize].uses += 1;
            return id;
        }
        let is_private = !auth::is_public(acl);
        let has_secrets = is_private || auth::hides_digests(acl);
        let entry = Entry { acl: acl.clone(), uses: 1, is_private, has_secrets };
        let id = match self.free.pop() {
            Some(id) => {
                self.entries[id.0 as usize] = entry;
                id
            }
            None => {
                self.entries.push(entry);
                AclId(u32::try_from(self.entries.len() - 1).expect("there are no more ACLs than nodes"))
            }
        };
        self.numbers.insert(acl.clone(), id);
        id
    }

    /// Releases one reference.
    pub(crate) fn release(&mut self, id: AclId) {
        if id == OPEN {
            return;
        }
        let entry = &mut self.entries[id.0 as usize];
        debug_assert!(entry.uses > 0, "an ACL is released more often than it was acquired");
        entry.uses -= 1;
        if entry.uses == 0 {
            let unused = std::mem::replace(&mut entry.acl, AclList::open());
            let removed = self.numbers.remove(&unused);
            debug_assert!(removed == Some(id), "an ACL has two IDs");
            self.free.push(id);
        }
    }

    /// The ACL with this ID.
    pub(crate) fn get(&self, id: AclId) -> &AclList {
        &self.entries[id.0 as usize].acl
    }

    /// Whether the ACL with this ID is not world-readable.
    #[inline]
    pub(crate) fn is_private(&self, id: AclId) -> bool {
        id != OPEN && self.entries[id.0 as usize].is_private
    }

    /// Whether the ACL is not world-readable, or has digests that `getACL` masks.
    pub(crate) fn has_secrets(&self, id: AclId) -> bool {
        id != OPEN && self.entries[id.0 as usize].has_secrets
    }

    /// The ACLs for which [`AclTable::has_secrets`] holds, each with the number of its znodes.
    pub(crate) fn with_secrets(&self) -> impl Iterator<Item = (&AclList, u32)> {
        self.entries.iter().filter(|it| it.has_secrets && it.uses > 0).map(|it| (&it.acl, it.uses))
    }

    /// The number of distinct ACLs in use.
    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::{Acl, Perms};

    #[test]
    fn an_acl_lives_as_long_as_it_is_referenced() {
        let mut table = AclTable::new();
        let acl = |id: &str| AclList::from(vec![Acl::new(Perms::ALL, "digest", id)]);
        let first = table.acquire(&acl("a:1"));
        assert_eq!(table.acquire(&acl("a:1")), first);
        assert_eq!(table.acquire(&AclList::open()), OPEN);
        assert_eq!(table.len(), 2);
        table.release(first);
        assert_eq!(table.get(first), &acl("a:1"));
        table.release(first);
        table.release(OPEN);
        assert_eq!(table.len(), 1);
        let second = table.acquire(&acl("b:2"));
        assert_eq!(second, first, "numbers are used again");
        assert_eq!(table.get(second), &acl("b:2"));
    }

    #[test]
    fn private_acls_and_acls_with_secrets_are_flagged() {
        let mut table = AclTable::new();
        let ann = Acl::new(Perms::ALL, "digest", "a:1");
        let shared = AclList::from(vec![ann.clone(), Acl::new(Perms::READ, "world", "anyone")]);
        let mut of = |acl: AclList| {
            let id = table.acquire(&acl);
            let found = (table.is_private(id), table.has_secrets(id));
            table.release(id);
            found
        };
        assert_eq!(of(AclList::from(vec![ann])), (true, true));
        assert_eq!(of(shared), (false, true), "in the place of one that is gone");
        assert_eq!((of(AclList::read_only()), of(AclList::open())), ((false, false), (false, false)));
    }
}
