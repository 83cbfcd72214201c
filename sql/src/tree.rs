//! Access to the znodes under `/streams`, through this process's own session or relayed by a node.
//!
//! Invariants: a new znode inherits its parent's ACL, so restricting `/streams` restricts all of them. Reading creates nothing.
use crate::relay::NodeSocket;
use anyhow::{Result, bail, ensure};
use client::Error;
use client::zookeeper::{Kind, NewZnode, ZooKeeper};
use serde_json::json;

pub(crate) const ROOT: &str = "/streams";
/// Declarations, by name.
pub(crate) const TABLES: &str = "/streams/tables";
/// Jobs, by name.
pub(crate) const JOBS: &str = "/streams/jobs";
/// Ephemeral: the workers, by name.
pub(crate) const WORKERS: &str = "/streams/workers";
/// Ephemeral: each worker's status for each job, as `JOB@WORKER`.
pub(crate) const STATUS: &str = "/streams/status";
/// Leaves room for the affixes in the names of a job's topics.
const NAME_BYTES_MAX: usize = 230;

/// Validates a name that must be legal for a znode, a topic and a group.
pub(crate) fn name(text: &str) -> Result<String> {
    let fits = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    ensure!(
        fits && (1..=NAME_BYTES_MAX).contains(&text.len()) && !matches!(text, "." | ".."),
        "invalid name {text:?}; use up to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'"
    );
    Ok(text.to_owned())
}

/// The data of a znode with its version.
pub(crate) struct Znode {
    pub(crate) text: String,
    pub(crate) version: i32,
}

pub(crate) enum Tree {
    Session(Box<ZooKeeper>),
    Relayed(NodeSocket),
    /// There is no ZooKeeper, for this reason. The tree reads as empty.
    Absent(String),
}

/// `None` for a znode that isn't there.
fn if_exists<T>(outcome: Result<T, Error>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.is_missing() => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

impl Tree {
    /// Fails where there is no tree.
    pub(crate) fn demand(&self) -> Result<()> {
        match self {
            Tree::Absent(reason) => bail!("declarations and jobs are znodes, and {reason}"),
            _ => Ok(()),
        }
    }

    pub(crate) async fn get(&mut self, path: &str) -> Result<Option<Znode>> {
        Ok(match self {
            Tree::Session(session) => if_exists(session.get(path).await)?.map(|(data, stat)| Znode {
                text: String::from_utf8_lossy(&data.unwrap_or_default()).into(),
                version: stat.version,
            }),
            Tree::Relayed(relay) => {
                serde_json::from_value::<Option<_>>(relay.znode(&json!({ "get": path })).await?)?
                    .map(|(text, version)| Znode { text, version })
            }
            Tree::Absent(_) => None,
        })
    }

    /// The sorted names of the children; none if the znode isn't there.
    pub(crate) async fn children(&mut self, path: &str) -> Result<Vec<String>> {
        Ok(match self {
            Tree::Session(session) => {
                let listed = session.children(&[path.to_owned()]).await?.pop().map(if_exists).transpose()?;
                listed.flatten().map(|(names, _)| names).unwrap_or_default()
            }
            Tree::Relayed(relay) => serde_json::from_value(relay.znode(&json!({ "children": path })).await?)?,
            Tree::Absent(_) => Vec::new(),
        })
    }

    /// Creates a parent znode under the root, unless it exists.
    pub(crate) async fn ensure(&mut self, dir: &str) -> Result<()> {
        for path in [ROOT, dir] {
            if self.get(path).await?.is_none() {
                self.create(path, "", Kind::Persistent).await?;
            }
        }
        Ok(())
    }

    /// Returns false if the znode already exists. When relayed by a node, it is always persistent.
    pub(crate) async fn create(&mut self, path: &str, text: &str, kind: Kind) -> Result<bool> {
        match self {
            Tree::Session(session) => {
                let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty());
                let acl = session.acl(parent.unwrap_or("/")).await?;
                match session
                    .create(
                        path,
                        NewZnode { data: Some(text.to_owned().into()), acl, kind, is_sequential: false },
                    )
                    .await
                {
                    Err(error) if error.is_present() => Ok(false),
                    created => Ok(created.map(|_| true)?),
                }
            }
            Tree::Relayed(relay) => Ok(relay.znode(&json!({ "create": [path, text] })).await? == true),
            Tree::Absent(_) => self.demand().map(|()| false),
        }
    }

    /// Sets the data of a znode that has this version, or any with -1.
    pub(crate) async fn set(&mut self, path: &str, text: &str, version: i32) -> Result<()> {
        match self {
            Tree::Session(session) => {
                Ok(session.set(path, text.to_owned().into(), Some(version)).await.map(drop)?)
            }
            Tree::Relayed(relay) => relay.znode(&json!({ "set": [path, text, version] })).await.map(drop),
            Tree::Absent(_) => self.demand(),
        }
    }

    /// Returns false if the znode didn't exist.
    pub(crate) async fn delete(&mut self, path: &str) -> Result<bool> {
        match self {
            Tree::Session(session) => Ok(session
                .delete(&[path.to_owned()], None)
                .await?
                .pop()
                .map(if_exists)
                .transpose()?
                .flatten()
                .is_some()),
            Tree::Relayed(relay) => Ok(relay.znode(&json!({ "delete": path })).await? == true),
            Tree::Absent(_) => self.demand().map(|()| false),
        }
    }

    /// Closes the session, which stays alive only while it is used.
    pub(crate) async fn close(&mut self) {
        if let Tree::Session(session) =
            std::mem::replace(self, Tree::Absent("the session is closed".to_owned()))
        {
            session.close().await;
        }
    }
}
