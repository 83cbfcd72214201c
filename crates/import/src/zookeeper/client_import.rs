//! Copies the tree of ClickHouse Keeper, or of any ZooKeeper server, through the client protocol.
//!
//! The result is a `version-2` directory for a new node. Creating the znodes in a running cluster would reset the
//! versions, zxids and sequence counters that ClickHouse depends on.
//!
//! Invariants: no znode of the source is written. The directory is created only if every znode was readable and
//! none changed during the copy.
//! Tested in `compat/clickhouse/test_import.py`.
use crate::error::{ImportError, Result, refused};
use base::Disk;
use client::zookeeper::{ZooKeeper, child_of};
use controller::layout;
use history::znodes::{ROOT, Znode, Znodes};
use jute::ErrorCode;
use std::path::Path;
use takeover::zookeeper::DIR;
use takeover::{Directories, KAFKA_CHROOT_ZNODE, Report, absolute, counted, examples, files, write_snapshot};
use tree::{Acl, AclList, Perms, RawStat, Zxid};

/// The subtree in which Keeper describes itself.
const KEEPER: &str = "/keeper";
/// A znode that every Keeper has.
const KEEPER_API_VERSION: &str = "/keeper/api_version";
/// How many znodes are requested at once.
const BATCH_ZNODES: usize = 256;
const STOP_CLIENTS: &str =
    "Stop the source's clients, wait for their sessions to expire, and run this again.";
const AUTHENTICATE: &str =
    "Pass --user with a super user, or with a user that has READ and ADMIN on every znode.";

/// Copies the source's persistent znodes into the `dataDir` of a new node. `progress` receives the count so far.
pub async fn import_tree(
    disk: &dyn Disk,
    source: &mut ZooKeeper,
    directories: &Directories,
    progress: impl FnMut(usize),
) -> Result<Report> {
    directories
        .require_new(disk, "An import requires the empty directories of a node that has never run.")?;
    let target = directories.data_dir.as_ref().unwrap_or(&directories.znodes).join(DIR);
    let mut copy = TreeCopy {
        source,
        target: &target,
        znodes: Znodes::default(),
        ephemerals: Vec::new(),
        is_keeper: false,
    };
    let copied = async {
        copy.read(progress).await?;
        copy.verify().await
    };
    let last = copied.await.map_err(|error| match error {
        ImportError::Source(client::Error::ZooKeeper { path, code: ErrorCode::NoNode }) => {
            changed(&target, &path)
        }
        ImportError::Source(client::Error::ZooKeeper { path, code: ErrorCode::NoAuth }) => {
            refused(&target, format!("the source denies access to {path} (NoAuth)"), AUTHENTICATE)
        }
        error => error,
    })?;
    let mut left = Vec::new();
    if copy.exists(KEEPER).await? {
        left.push(format!("{KEEPER}, which describes the source's servers"));
    }
    let TreeCopy { znodes, ephemerals, .. } = copy;
    if !ephemerals.is_empty() {
        let (count, paths) = (counted(ephemerals.len(), "ephemeral znode"), examples(&ephemerals));
        left.push(format!("{count}, whose clients may still be writing to the source: {paths}"));
    }
    files::create_directory(disk, &target, |directory| {
        files::write(disk, &directory.join(format!("snapshot.{:x}", last.0)), |out| {
            write_snapshot(out, &znodes, last)
        })
    })?;
    let count = counted(znodes.node_count(), "znode");
    Ok(Report { taken: vec![format!("{count} in {}, up to zxid {last}", absolute(&target).display())], left })
}

fn changed(target: &Path, path: &str) -> ImportError {
    refused(target, format!("the source's znode {path} changed during the copy"), STOP_CLIENTS)
}

struct TreeCopy<'a> {
    source: &'a mut ZooKeeper,
    target: &'a Path,
    znodes: Znodes,
    ephemerals: Vec<String>,
    is_keeper: bool,
}

impl TreeCopy<'_> {
    async fn exists(&mut self, path: &str) -> Result<bool> {
        let stats = self.source.stats(&[path.to_owned()]).await?;
        Ok(!stats.iter().any(|stat| stat.as_ref().is_err_and(client::Error::is_missing)))
    }

    async fn read(&mut self, mut progress: impl FnMut(usize)) -> Result<()> {
        self.source.synced_zxid().await?;
        if self.exists(&layout::topic_path(ensemble::ZNODES_TOPIC)).await?
            || self.exists(KAFKA_CHROOT_ZNODE).await?
        {
            let advice = "Use `zoolog snapshot`, which leaves out Kafka's metadata.";
            return Err(refused(self.target, "the source is a Zoolog cluster with brokers", advice));
        }
        self.is_keeper = self.exists(KEEPER_API_VERSION).await?;
        let mut unread = vec![ROOT.to_owned()];
        while !unread.is_empty() {
            let paths = unread.split_off(unread.len().saturating_sub(BATCH_ZNODES));
            // The stats come first, so that `verify` detects any change after them.
            let contents = self.source.contents(&paths).await?;
            let children = self.source.children(&paths).await?;
            for ((path, (content, acl)), children) in paths.into_iter().zip(contents).zip(children) {
                if content.stat.ephemeral_owner != 0 {
                    self.ephemerals.push(path);
                    continue;
                }
                if !tree::is_valid_path(&path) {
                    let what = format!("{path:?} is not a valid ZooKeeper path");
                    return Err(refused(self.target, what, "Delete that znode in the source."));
                }
                let children = children?.0.into_iter().map(|name| child_of(&path, &name));
                unread.extend(
                    children
                        .filter(|child| ![KEEPER, tree::CONFIG, ensemble::LEVELS_ZNODE].contains(&&**child)),
                );
                let hidden = || {
                    refused(self.target, format!("the source hides part of the ACL of {path}"), AUTHENTICATE)
                };
                let acl = Some(acl_list(&acl).ok_or_else(hidden)?);
                let (data, stat) =
                    (content.data.as_deref().map(Box::from), raw_stat(&content.stat, self.is_keeper));
                self.znodes.nodes.insert(path.into(), Box::new(Znode { data, acl, owner: 0, stat }));
            }
            progress(self.znodes.node_count());
        }
        Ok(())
    }

    /// Reads every stat again. If none differs, the copy equals the source between the two passes. Returns its zxid.
    async fn verify(&mut self) -> Result<Zxid> {
        let last = Zxid(self.source.synced_zxid().await?).max(self.znodes.highest_zxid());
        let mut znodes = self.znodes.nodes.iter().peekable();
        while znodes.peek().is_some() {
            let (paths, copied): (Vec<String>, Vec<RawStat>) = znodes
                .by_ref()
                .take(BATCH_ZNODES)
                .map(|(path, znode)| (path.to_string(), znode.stat))
                .unzip();
            for ((path, copied), stat) in paths.iter().zip(copied).zip(self.source.stats(&paths).await?) {
                if raw_stat(&stat?, self.is_keeper) != copied {
                    return Err(changed(self.target, path));
                }
            }
        }
        Ok(last)
    }
}

/// The stored form of a stat, whose `cversion` is the suffix of the next sequential child.
fn raw_stat(stat: &jute::Stat, is_keeper: bool) -> RawStat {
    // ZooKeeper reports twice that counter minus the number of children, modulo 2^32.
    let counter = (stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2).cast_signed();
    RawStat {
        czxid: Zxid(stat.czxid),
        mzxid: Zxid(stat.mzxid),
        pzxid: Zxid(stat.pzxid),
        ctime_ms: stat.ctime,
        mtime_ms: stat.mtime,
        version: stat.version,
        // Keeper does not report its counter. Every create increments its cversion, which is thus an upper bound.
        cversion: if is_keeper { counter.max(stat.cversion) } else { counter },
        aversion: stat.aversion,
    }
}

/// `None` if the source has masked a password hash. Keeper reports the open ACL as an empty list.
fn acl_list(entries: &[jute::Acl]) -> Option<AclList> {
    if entries.is_empty() {
        return Some(AclList::open());
    }
    let entries = entries.iter().map(|entry| {
        let (scheme, id) = (entry.id.scheme.as_deref()?, entry.id.id.as_deref()?);
        (scheme != "digest" || !id.ends_with(":x")).then(|| Acl::new(Perms(entry.perms), scheme, id))
    });
    entries.collect::<Option<Vec<_>>>().map(AclList::from)
}
