//! Reads the znodes that belong to applications, and the SQL statements among them.
use super::wanted::Statement;
use crate::failure::Failure;
use bytes::Bytes;
use client::zookeeper::kafka_layout::{TOPICS, is_metadata, is_shared_root};
use client::zookeeper::{ZooKeeper, child_of};
use jute::Acl;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const SQL_JOBS: &str = "/streams/jobs";
const SQL_DECLARATIONS: &str = "/streams/tables";
const RESERVED: [&str; 5] = ["/zookeeper", SQL_JOBS, SQL_DECLARATIONS, "/streams/workers", "/streams/status"];

#[derive(Clone, Debug, Default)]
pub(super) struct Znode {
    pub(super) data: Bytes,
    pub(super) acl: Vec<Acl>,
    pub(super) version: i32,
    pub(super) is_ephemeral: bool,
    /// It is above an ephemeral or a reserved znode, so it cannot be deleted.
    pub(super) is_in_use: bool,
}

/// A part of the tree.
#[derive(Default)]
pub(super) struct Tree {
    pub(super) znodes: BTreeMap<String, Znode>,
    /// The chroots of Kafka clusters; empty for the root.
    pub(super) kafka_roots: BTreeSet<String>,
}

/// The paths above this one, from its parent to the root.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').filter(move |_| path != "/").map(|(at, _)| &path[..at.max(1)])
}

impl Tree {
    /// Whether ZooKeeper, Kafka or the SQL jobs own a znode.
    pub(super) fn is_reserved(&self, path: &str) -> bool {
        let is_own = |it: &str| RESERVED.contains(&it);
        is_own(path) || ancestors(path).any(is_own) || self.in_kafka_roots(path).any(is_metadata)
    }

    /// Whether a znode exists for Kafka or the SQL jobs, although applications may have children in it.
    pub(super) fn is_shared(&self, path: &str) -> bool {
        path == "/streams" || self.in_kafka_roots(path).any(|rest| rest.is_empty() || is_shared_root(rest))
    }

    fn in_kafka_roots<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a str> {
        let relative = self.kafka_roots.iter().filter_map(move |root| path.strip_prefix(root));
        relative.filter(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Reads those of the znodes that exist. Only the ACL is read unless `has_data` says otherwise, because a client may be
    /// unable to read the data above its own znodes.
    pub(super) async fn read(
        &mut self,
        session: &mut ZooKeeper,
        paths: Vec<String>,
        has_data: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        self.find_kafka_roots(session, &paths).await?;
        let mut existing = Vec::new();
        for (stat, path) in session.stats(&paths).await?.into_iter().zip(paths) {
            match stat {
                Err(error) if error.is_missing() => {}
                _ if has_data(&path) => existing.push(path),
                // An unreadable ACL stays empty.
                _ => {
                    let acl = session.acl(&path).await.unwrap_or_default();
                    self.znodes.insert(path, Znode { acl, ..Znode::default() });
                }
            }
        }
        self.read_contents(session, existing).await
    }

    async fn read_contents(&mut self, session: &mut ZooKeeper, paths: Vec<String>) -> Result<(), Failure> {
        for ((found, acl), path) in session.contents(&paths).await?.into_iter().zip(paths) {
            let (data, version) = (found.data.unwrap_or_default(), found.stat.version);
            self.znodes.insert(
                path,
                Znode { data, acl, version, is_ephemeral: found.stat.ephemeral_owner != 0, is_in_use: false },
            );
        }
        Ok(())
    }

    async fn find_kafka_roots(&mut self, session: &mut ZooKeeper, paths: &[String]) -> Result<(), Failure> {
        let roots = Vec::from_iter(paths.iter().map(|it| it.trim_end_matches('/')));
        let probes = Vec::from_iter(roots.iter().map(|root| format!("{root}{TOPICS}")));
        for (root, stat) in roots.into_iter().zip(session.stats(&probes).await?) {
            if !stat.is_err_and(|error| error.is_missing()) {
                self.kafka_roots.insert(root.to_owned());
            }
        }
        Ok(())
    }

    /// Reads these znodes and all persistent ones below them, except the reserved ones.
    pub(super) async fn walk(
        &mut self,
        session: &mut ZooKeeper,
        mut level: Vec<String>,
    ) -> Result<(), Failure> {
        let mut in_use = BTreeSet::new();
        while !level.is_empty() {
            let (mut found, mut with_brokers, mut children) = (Vec::new(), Vec::new(), Vec::new());
            for (listing, path) in session.children(&level).await?.into_iter().zip(level) {
                match listing {
                    Err(error) if error.is_missing() => {}
                    Err(error) => return Err(error.into()),
                    Ok((_, stat)) if stat.ephemeral_owner != 0 => {
                        in_use.extend(ancestors(&path).map(str::to_owned))
                    }
                    Ok((names, _)) => {
                        children.extend(names.iter().map(|name| child_of(&path, name)));
                        with_brokers.extend(names.iter().any(|name| name == "brokers").then(|| path.clone()));
                        found.push(path);
                    }
                }
            }
            self.find_kafka_roots(session, &with_brokers).await?;
            self.read_contents(session, found).await?;
            let reserved: Vec<String>;
            (reserved, level) = children.into_iter().partition(|path| self.is_reserved(path));
            in_use.extend(reserved.iter().flat_map(|path| ancestors(path)).map(str::to_owned));
        }
        self.znodes.iter_mut().for_each(|(path, znode)| znode.is_in_use |= in_use.contains(path));
        Ok(())
    }
}

/// A job or a declaration.
#[derive(Default)]
pub(super) struct SqlObject {
    /// `None` for a declaration of an earlier release, which did not store it.
    pub(super) statement: Option<Statement>,
    /// The topic that a job writes.
    pub(super) output: Option<String>,
}

pub(super) async fn sql_objects(session: &mut ZooKeeper) -> Result<BTreeMap<String, SqlObject>, Failure> {
    let (parents, mut objects) = ([SQL_JOBS, SQL_DECLARATIONS].map(str::to_owned), BTreeMap::new());
    for (listing, parent) in session.children(&parents).await?.into_iter().zip(&parents) {
        let names = match listing {
            Err(error) if error.is_missing() => continue,
            listing => listing?.0,
        };
        let paths = Vec::from_iter(names.iter().map(|name| child_of(parent, name)));
        for ((found, _), name) in session.contents(&paths).await?.into_iter().zip(names) {
            let text = String::from_utf8_lossy(found.data.as_deref().unwrap_or_default());
            let stored: Value = serde_json::from_str(&text).unwrap_or_default();
            let statement =
                Statement::parse(stored["sql"].as_str().unwrap_or(&text), found.stat.czxid).map(|it| it.1);
            // The place of the topic depends on the job's version.
            let output = &stored["output"];
            let topic = [&output["relation"], &output["table"], output]
                .into_iter()
                .find_map(|it| it["topic"].as_str());
            let output = (parent == SQL_JOBS).then(|| topic.unwrap_or(&name).to_owned());
            objects.insert(name, SqlObject { statement, output });
        }
    }
    Ok(objects)
}
