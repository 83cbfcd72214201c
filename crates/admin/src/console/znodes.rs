//! The tree: children a page at a time, one znode, and changes.
//!
//! Invariant: the tree is locked for at most one pass over one znode's children, as for `getChildren`.
use super::RequestContext;
use super::blob::{self, Blob, WHOLE_BYTES_MAX};
use super::confirmation::{self, Write, kafka_losses};
use super::problem::{CallResult, Problem};
use super::sessions::id_text;
use super::text_search::{check_length, contains};
use ensemble::{OpResult, Refusal};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BinaryHeap;
use tree::{ANY_VERSION, Acl, AclList, Create, CreateMode, NodeRef, Op, Owner, Perms, ZnodePath};
use zookeeper::{AuthorizedView, InternalClient, WriteError};

/// How many children a page has.
const CHILDREN: usize = 200;
/// How many znodes are deleted, exported or imported at once.
pub(super) const SUBTREE_MAX: usize = 5_000;
/// How many bytes of data and paths an export has.
pub(super) const EXPORT_BYTES_MAX: usize = 1 << 20;

pub(super) fn child_of(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// The `count` smallest items, found in one pass.
pub(super) fn smallest<T: Ord>(items: impl Iterator<Item = T>, count: usize) -> Vec<T> {
    let mut kept = BinaryHeap::with_capacity(count + 1);
    for item in items {
        if kept.len() < count {
            kept.push(item);
        } else if let Some(mut largest) = kept.peek_mut().filter(|largest| item < **largest) {
            *largest = item;
        }
    }
    kept.into_sorted_vec()
}

fn found<'a>(view: AuthorizedView<'a>, path: &str) -> Result<NodeRef<'a>, Problem> {
    view.node(path).map_err(|error| Problem::of_znode(path, error))
}

#[derive(Deserialize)]
pub(super) struct Listing {
    path: String,
    /// The last name of the page before.
    #[serde(default)]
    after: String,
    #[serde(default)]
    search: String,
    /// The `pzxid` and the names of a page that the caller has. While the children are unchanged, only these names are looked up.
    known: Option<(i64, Vec<String>)>,
}

pub(super) async fn children(
    context: &RequestContext<'_>,
    Listing { path, after, search, known }: Listing,
) -> CallResult {
    check_length(&search)?;
    context.tree()?.read(|view| {
        let node = found(view, &path)?;
        let pzxid = node.stat().pzxid.0;
        let names: Vec<&str> = match &known {
            Some((then, names)) if *then == pzxid => names.iter().take(CHILDREN).map(String::as_str).collect(),
            _ => {
                let is_wanted = |name: &&str| **name > *after && contains(name.as_bytes(), &search);
                smallest(node.children().filter(is_wanted), CHILDREN)
            }
        };
        let row = |name: &&str| match view.node(&child_of(&path, name)) {
            Ok(child) => {
                let (kind, zxid) = (kind(child.owner()), child.stat().mzxid.0);
                json!({ "name": name, "children": child.child_count(), "kind": kind, "mzxid": zxid })
            }
            Err(_) => json!({ "name": name, "kind": "closed" }),
        };
        let rows: Vec<Value> = names.iter().map(row).collect();
        Ok(json!({ "total": node.child_count(), "pzxid": pzxid, "is_full": rows.len() == CHILDREN, "rows": rows }))
    })
}

fn kind(owner: Owner) -> &'static str {
    match owner {
        Owner::Persistent => "persistent",
        Owner::Session(_) => "ephemeral",
        Owner::Container => "container",
        Owner::Ttl(_) => "ttl",
    }
}

pub(super) fn acl_text(acl: &AclList) -> Vec<String> {
    acl.entries().iter().map(|entry| format!("{}:{}", entry.id, entry.perms)).collect()
}

/// Parses entries as zkCli does: `scheme:id:perms`. The default is `world:anyone:cdrwa`.
pub(super) fn acl_of(entries: Option<&[String]>) -> Result<AclList, Problem> {
    let Some(entries) = entries else { return Ok(AclList::open()) };
    let entry = |text: &String| {
        let parts = text.split_once(':').and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
        let read =
            parts.and_then(|(scheme, (id, perms))| Some(Acl::new(perms.parse::<Perms>().ok()?, scheme, id)));
        read.ok_or_else(|| {
            Problem::bad(format!(
                "Invalid ACL entry {text}; expected scheme:id:permissions, such as world:anyone:cdrwa."
            ))
        })
    };
    let list = AclList::from(entries.iter().map(entry).collect::<Result<Vec<_>, _>>()?);
    Ok(if list.is_open() { AclList::open() } else { list })
}

#[derive(Deserialize)]
pub(super) struct At {
    pub(super) path: String,
}

pub(super) async fn show(context: &RequestContext<'_>, At { path }: At) -> CallResult {
    let (data, mut details) = context.tree()?.read(|view| {
        let node = found(view, &path)?;
        let stat = node.stat();
        let details = json!({
            "kind": kind(node.owner()),
            "owner": (stat.ephemeral_owner != 0).then(|| id_text(stat.ephemeral_owner)),
            "acl": acl_text(&view.acl(node)),
            "children": stat.num_children,
            "czxid": stat.czxid.0,
            "mzxid": stat.mzxid.0,
            "pzxid": stat.pzxid.0,
            "ctime": stat.ctime_ms,
            "mtime": stat.mtime_ms,
            "version": stat.version,
            "cversion": stat.cversion,
            "aversion": stat.aversion,
        });
        Ok::<_, Problem>((node.data().map(<[u8]>::to_vec), details))
    })?;
    details["data"] = blob::show(data.as_deref(), WHOLE_BYTES_MAX);
    Ok(details)
}

/// Makes changes to these paths, one for each, as one transaction.
pub(super) async fn write(
    internal_client: &InternalClient,
    changes: Vec<(ZnodePath, Op)>,
) -> Result<Vec<OpResult>, Problem> {
    let (paths, ops): (Vec<ZnodePath>, Vec<Op>) = changes.into_iter().unzip();
    internal_client.write(ops).await.map_err(|error| match error {
        WriteError::Refused(Refusal::Tree(refused)) => {
            Problem::of_znode(paths.get(refused.index).map_or("", |path| path), refused.error)
        }
        WriteError::TooLarge { .. } => {
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, format!("Nothing was changed: {error}."))
        }
        WriteError::Refused(_) => {
            Problem::unavailable(format!("Check whether the change was applied: {error}."))
        }
    })
}

#[derive(Deserialize)]
pub(super) struct NewZnode {
    path: String,
    data: Option<Blob>,
    acl: Option<Vec<String>>,
    #[serde(default)]
    sequential: bool,
    confirm: Option<String>,
}

impl NewZnode {
    fn into_change(self) -> Result<(ZnodePath, Op), Problem> {
        let (path, acl) = (ZnodePath::from(self.path), acl_of(self.acl.as_deref())?);
        let mode = if self.sequential { CreateMode::PersistentSequential } else { CreateMode::Persistent };
        let data = self.data.map(Blob::into_bytes).transpose()?;
        Ok((path.clone(), Op::Create(Create { path, data, acl, mode, ttl_ms: None })))
    }
}

pub(super) async fn create(context: &RequestContext<'_>, znode: NewZnode) -> CallResult {
    let client = context.tree()?;
    confirmation::require(kafka_losses(context, Write::Create, [&*znode.path]), znode.confirm.as_deref())?;
    let path = match write(client, vec![znode.into_change()?]).await?.pop() {
        Some(OpResult::Created(path, _)) => Some(path),
        _ => None,
    };
    Ok(json!({ "path": path.as_deref() }))
}

/// Fails if the znode has been replaced or changed since its author saw it. A version alone does not show a replacement.
fn check_unchanged(
    client: &InternalClient,
    path: &str,
    czxid: Option<i64>,
    version: Option<i32>,
) -> Result<(), Problem> {
    let Some(czxid) = czxid else { return Ok(()) };
    client.read(|view| {
        let node = found(view, path)?;
        if node.stat().czxid.0 == czxid && version.is_none_or(|it| it == node.stat().version) {
            return Ok(());
        }
        let data = String::from_utf8_lossy(node.data().unwrap_or_default());
        Err(Problem::new(
            StatusCode::CONFLICT,
            format!("{path} was modified by another client. Its data is now: {data:.500}"),
        ))
    })
}

/// A change names the znode and the version that its author has seen.
#[derive(Deserialize)]
pub(super) struct NewData {
    path: String,
    data: Option<Blob>,
    version: i32,
    czxid: Option<i64>,
    confirm: Option<String>,
}

pub(super) async fn set(
    context: &RequestContext<'_>,
    NewData { path, data, version, czxid, confirm }: NewData,
) -> CallResult {
    let client = context.tree()?;
    confirmation::require(kafka_losses(context, Write::Set, [&*path]), confirm.as_deref())?;
    check_unchanged(client, &path, czxid, Some(version))?;
    let (path, data) = (ZnodePath::from(path), data.map(Blob::into_bytes).transpose()?);
    write(client, vec![(path.clone(), Op::SetData { path, data, version })]).await?;
    Ok(json!({}))
}

#[derive(Deserialize)]
pub(super) struct NewAcl {
    path: String,
    acl: Vec<String>,
    version: i32,
    czxid: Option<i64>,
}

pub(super) async fn set_acl(
    context: &RequestContext<'_>,
    NewAcl { path, acl, version, czxid }: NewAcl,
) -> CallResult {
    check_unchanged(context.tree()?, &path, czxid, None)?;
    let (path, acl) = (ZnodePath::from(path), acl_of(Some(&acl))?);
    write(context.tree()?, vec![(path.clone(), Op::SetAcl { path, acl, version })]).await?;
    Ok(json!({}))
}

/// A znode and all below it, parents first.
pub(super) fn subtree<'a>(
    view: AuthorizedView<'a>,
    top: &str,
) -> Result<Vec<(String, NodeRef<'a>)>, Problem> {
    let mut all = vec![(top.to_owned(), found(view, top)?)];
    let (mut next, mut path_bytes) = (0, 0);
    while let Some((parent, node)) = all.get(next).cloned() {
        for name in node.children() {
            let path = child_of(&parent, name);
            path_bytes += path.len();
            if all.len() >= SUBTREE_MAX || path_bytes > EXPORT_BYTES_MAX {
                return Err(Problem::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    format!(
                        "{top} has more than {SUBTREE_MAX} znodes or {EXPORT_BYTES_MAX} bytes of paths. Select a smaller subtree."
                    ),
                ));
            }
            let child = found(view, &path)?;
            all.push((path, child));
        }
        next += 1;
    }
    Ok(all)
}

#[derive(Deserialize)]
pub(super) struct Deletion {
    path: String,
    #[serde(default)]
    recursive: bool,
    /// Only reports what would be lost.
    #[serde(default)]
    dry_run: bool,
    /// The `newest_czxid` of the dry run that the user has confirmed. A newer znode is not deleted.
    newest_czxid: Option<i64>,
    confirm: Option<String>,
}

pub(super) async fn delete(
    context: &RequestContext<'_>,
    Deletion { path, recursive, dry_run, newest_czxid, confirm }: Deletion,
) -> CallResult {
    let internal_client = context.tree()?;
    let paths: Vec<String> = match recursive {
        true => internal_client.read(|tree_view| {
            subtree(tree_view, &path).map(|all| all.into_iter().rev().map(|(path, _)| path).collect())
        })?,
        false => vec![path],
    };
    let warning = kafka_losses(context, Write::Delete, paths.iter().map(String::as_str));
    let newest = internal_client
        .read(|view| paths.iter().filter_map(|path| Some(view.node(path).ok()?.stat().czxid.0)).max());
    if dry_run {
        let is_ephemeral = |path: &&String| {
            internal_client.read(|view| view.node(path).is_ok_and(|it| it.owner().is_ephemeral()))
        };
        return Ok(
            json!({ "znodes": paths.len(), "ephemerals": paths.iter().filter(is_ephemeral).count(), "warning": warning, "newest_czxid": newest }),
        );
    }
    if newest_czxid.is_some() && newest > newest_czxid {
        return Err(Problem::new(
            StatusCode::PRECONDITION_FAILED,
            "Nothing was deleted, because znodes were created meanwhile.",
        ));
    }
    confirmation::require(warning, confirm.as_deref())?;
    let changes = paths
        .into_iter()
        .map(ZnodePath::from)
        .map(|path| (path.clone(), Op::Delete { path, version: ANY_VERSION }));
    Ok(json!({ "deleted": write(internal_client, changes.collect()).await?.len() }))
}
