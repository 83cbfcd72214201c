//! Plans the creation of znodes, and the changes of their data and ACLs.
use super::{Change, Planner, Step};
use crate::acl;
use crate::cluster_file::Mistake;
use crate::cluster_file::tree::ancestors;
use crate::cluster_file::wanted::{Section, Znode};
use base64::Engine as _;
use jute::Acl;
use sha1::{Digest as _, Sha1};
use std::collections::{BTreeMap, BTreeSet};

/// What ZooKeeper shows instead of the hash in a `digest` entry.
const MASK: &str = "x";
/// ZooKeeper's permission bits to create children and to set the ACL.
const CREATE: i32 = 4;
const ADMIN: i32 = 16;

impl Planner<'_> {
    pub(super) fn znodes(&mut self, znodes: &Section<String, Znode>) {
        let tree = &self.state.tree;
        let mut paths = BTreeMap::new();
        for (path, (line, _)) in znodes {
            if tree.is_reserved(path) || tree.znodes.get(path).is_some_and(|it| it.is_ephemeral) {
                self.mistakes.push(Mistake(
                    *line,
                    format!("{path} belongs to ZooKeeper, Kafka, the SQL jobs or a session"),
                ));
            } else {
                paths.extend(
                    ancestors(path)
                        .filter(|it| !znodes.contains_key(*it))
                        .chain([&**path])
                        .map(|it| (it, *line)),
                );
            }
        }
        let parents_of_new = BTreeSet::from_iter(
            paths.keys().filter(|it| !tree.znodes.contains_key(**it)).filter_map(|it| ancestors(it).next()),
        );
        let (mut acls, mut last) = (BTreeMap::<&str, Vec<Acl>>::new(), Vec::new());
        // A parent sorts before its children.
        for (path, line) in paths {
            let (znode, current) = (znodes.get(path).map(|it| &it.1), tree.znodes.get(path));
            let old = current.map_or(&[][..], |it| &it.acl);
            let inherited = || {
                ancestors(path).next().filter(|it| *it != "/").and_then(|parent| acls.get(parent).cloned())
            };
            let acl = match (znode.and_then(|it| it.acl.clone()), current) {
                (None, Some(_)) => Ok(old.to_vec()),
                (Some(acl), _) => self.resolved(acl, old),
                (None, None) => {
                    self.resolved(inherited().unwrap_or_else(|| Vec::from_iter(acl::parse(acl::OPEN))), old)
                }
            };
            let Ok(acl) =
                acl.map_err(|reason| self.mistakes.push(Mistake(line, format!("{path}: {reason}"))))
            else {
                continue;
            };
            let data = znode.and_then(|it| it.data.clone());
            let mut stored = old.to_vec();
            if let Some(current) = current {
                if let Some(data) = data.filter(|it| *it != current.data) {
                    self.add(line, path, Change::SetData(data, current.version));
                }
            } else {
                stored.clone_from(&acl);
                if parents_of_new.contains(path) && acl.iter().all(|it| it.perms & CREATE == 0) {
                    stored.iter_mut().for_each(|it| it.perms |= CREATE | ADMIN);
                }
                self.add(line, path, Change::CreateZnode(data, stored.clone()));
            }
            if !is_same_acl(&acl, &stored) {
                last.push(Step { line, name: path.to_owned(), change: Change::SetAcl(acl.clone()) });
            }
            acls.insert(path, acl);
        }
        // An ACL can take the permission for the other changes away.
        self.steps.extend(last.into_iter().rev());
    }

    /// Replaces each masked hash with that of the user's password in the file, or else with the one that the znode has.
    fn resolved(&self, mut acl: Vec<Acl>, old: &[Acl]) -> Result<Vec<Acl>, String> {
        if acl.is_empty() {
            return Err("the ACL of its parent cannot be read; give it an acl".to_owned());
        }
        for entry in &mut acl {
            let Some((user, MASK)) = digest_of(entry) else { continue };
            let password = self.wanted.users.as_ref().and_then(|users| users.get(user)?.1.as_ref().ok());
            let hash = password.map(|it| {
                base64::engine::general_purpose::STANDARD
                    .encode(Sha1::digest(format!("{user}:{}", it.expose())))
            });
            let hash =
                hash.or_else(|| Some(old.iter().filter_map(digest_of).find(|it| it.0 == user)?.1.to_owned()));
            let hash =
                hash.ok_or_else(|| format!("its ACL needs the password of {user}; add that user to users"))?;
            entry.id.id = Some(format!("{user}:{hash}").as_str().into());
        }
        Ok(acl)
    }
}

/// The user and the hash of a `digest` entry.
fn digest_of(entry: &Acl) -> Option<(&str, &str)> {
    entry.id.id.as_deref().filter(|_| entry.id.scheme.as_deref() == Some("digest"))?.split_once(':')
}

/// The entry without the hash of a password.
pub(crate) fn masked(entry: &Acl) -> Acl {
    let mut masked = entry.clone();
    if let Some((user, _)) = digest_of(entry) {
        masked.id.id = Some(format!("{user}:{MASK}").as_str().into());
    }
    masked
}

/// The server masks the hashes for a client without the permission to change them.
fn is_same_acl(new: &[Acl], old: &[Acl]) -> bool {
    let is_masked = old.iter().filter_map(digest_of).any(|it| it.1 == MASK);
    let texts = |acl: &[Acl]| {
        BTreeSet::from_iter(
            acl.iter().map(|it| if is_masked { acl::format(&masked(it)) } else { acl::format(it) }),
        )
    };
    texts(new) == texts(old)
}
