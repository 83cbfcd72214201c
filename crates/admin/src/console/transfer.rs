//! Exports a subtree as JSON, and imports such a file.
//!
//! Invariant: an import gives the exported data, ACLs, kinds and sequence counters. Tested in `compat/console/test_confirmations.py`.
use super::RequestContext;
use super::blob::{self, Blob};
use super::confirmation::{self, Write, kafka_losses};
use super::problem::{CallResult, Problem};
use super::znodes::{At, EXPORT_BYTES_MAX, SUBTREE_MAX, acl_of, acl_text, child_of, subtree, write};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashSet;
use tree::{ANY_VERSION, Acl, AclList, Create, CreateMode, Op, Owner, Perms, ZnodePath};

/// Exports the non-ephemeral znodes of a subtree, with paths relative to the subtree's parent.
pub(super) async fn export(context: &RequestContext<'_>, At { path: top }: At) -> CallResult {
    let parent_bytes = top.rfind('/').unwrap_or(0);
    let znodes = context.tree()?.read(|view| {
        let mut all = subtree(view, &top)?;
        all.retain(|(path, node)| !node.owner().is_ephemeral() && path != "/");
        if all.is_empty() {
            return Err(Problem::bad(format!("{top} is ephemeral, so it cannot be exported.")));
        }
        if all.iter().map(|(path, node)| path.len() + node.data().map_or(0, <[u8]>::len)).sum::<usize>()
            > EXPORT_BYTES_MAX
        {
            let text = format!("{top} has more than {EXPORT_BYTES_MAX} bytes. Select a smaller subtree.");
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        Ok(Vec::from_iter(all.into_iter().map(|(path, node)| {
            (path, node.data().map(<[u8]>::to_vec), view.acl(node), node.owner(), node.raw_stat().cversion)
        })))
    })?;
    let znodes = znodes.iter().map(|(path, data, acl, owner, next_sequence)| {
        let data = blob::show(data.as_deref(), EXPORT_BYTES_MAX);
        let mut entry = json!({ "path": path.get(parent_bytes..), "data": data, "acl": acl_text(acl) });
        match owner {
            Owner::Container => entry["container"] = true.into(),
            Owner::Ttl(ms) => entry["ttl_ms"] = (*ms).into(),
            Owner::Persistent | Owner::Session(_) => {}
        }
        if *next_sequence > 0 {
            entry["next_sequence"] = (*next_sequence).into();
        }
        entry
    });
    Ok(json!({ "znodes": znodes.collect::<Vec<_>>() }))
}

#[derive(Deserialize)]
pub(super) struct Import {
    path: String,
    znodes: Vec<Value>,
    confirm: Option<String>,
}

#[derive(Deserialize)]
struct Entry {
    path: String,
    data: Option<Blob>,
    acl: Option<Vec<String>>,
    #[serde(default)]
    sequential: bool,
    #[serde(default)]
    container: bool,
    ttl_ms: Option<i64>,
    /// The lowest number that a new sequential child may get.
    next_sequence: Option<i32>,
}

/// Parses one entry of an import. A misspelled field would otherwise create a znode without its data or ACL.
fn imported(parent: &str, entry: &Value) -> Result<(Create, Option<i32>), Problem> {
    const FIELDS: [&str; 7] = ["path", "data", "acl", "sequential", "container", "ttl_ms", "next_sequence"];
    let mut fields =
        entry.as_object().ok_or_else(|| Problem::bad("Expected an object with path, data and acl."))?.keys();
    if let Some(name) = fields.find(|name| !FIELDS.contains(&name.as_str())) {
        return Err(Problem::bad(format!("Unknown field {name:?}; expected path, data or acl.")));
    }
    let Entry { path, data, acl, sequential, container, ttl_ms, next_sequence } =
        Entry::deserialize(entry).map_err(|error| Problem::bad(format!("{error}.")))?;
    if acl.iter().flatten().any(|it| it.starts_with("digest:") && it.split(':').nth(2) == Some("x")) {
        return Err(Problem::bad(
            "The digest in its ACL is masked. Export it as a user with the admin permission.",
        ));
    }
    let mode = match (sequential, container, ttl_ms) {
        (false, false, None) => CreateMode::Persistent,
        (true, false, None) => CreateMode::PersistentSequential,
        (false, true, None) => CreateMode::Container,
        (false, false, Some(_)) => CreateMode::Ttl,
        _ => return Err(Problem::bad("Expected only one of sequential, container and ttl_ms.")),
    };
    let (path, acl) = (child_of(parent, path.trim_start_matches('/')).into(), acl_of(acl.as_deref())?);
    Ok((Create { path, data: data.map(Blob::into_bytes).transpose()?, acl, mode, ttl_ms }, next_sequence))
}

/// Atomically creates exported znodes below a path. A parent whose ACL forbids children gets that ACL at the end of the transaction.
pub(super) async fn import(
    context: &RequestContext<'_>,
    Import { path, znodes, confirm }: Import,
) -> CallResult {
    if !(1..=SUBTREE_MAX).contains(&znodes.len()) || znodes.len() * path.len() > EXPORT_BYTES_MAX {
        return Err(Problem::bad(format!(
            "An import must have 1 to {SUBTREE_MAX} znodes and at most {EXPORT_BYTES_MAX} bytes of paths."
        )));
    }
    let (client, mut entries) = (context.tree()?, Vec::new());
    for (number, entry) in (1..).zip(&znodes) {
        let name = entry["path"].as_str().unwrap_or("no path");
        entries.push(
            imported(&path, entry)
                .map_err(|it| Problem::bad(format!("Entry {number} ({name}): {}", it.text)))?,
        );
    }
    let paths = || entries.iter().map(|(create, _)| &*create.path);
    confirmation::require(kafka_losses(context, Write::Create, paths()), confirm.as_deref())?;
    let parents: HashSet<String> =
        paths().filter_map(|path| Some(path.rsplit_once('/')?.0.to_owned())).collect();
    let (mut changes, mut counters, mut acls) = (Vec::new(), Vec::new(), Vec::new());
    for (mut create, next_sequence) in entries {
        let path: ZnodePath = create.path.clone();
        if parents.contains(&*path) && !client.is_granted(&create.acl, &[Perms::CREATE]) {
            let wider = create
                .acl
                .entries()
                .iter()
                .map(|it| Acl { perms: Perms(it.perms.0 | Perms::CREATE.0 | Perms::ADMIN.0), ..it.clone() });
            let wider = AclList::from(Vec::from_iter(wider));
            let acl = std::mem::replace(&mut create.acl, wider);
            acls.push((path.clone(), Op::SetAcl { path: path.clone(), acl, version: ANY_VERSION }));
        }
        let raise = |cversion| Op::RaiseCounters { path: path.clone(), version: 0, cversion, aversion: 0 };
        counters.extend(next_sequence.map(|it| (path.clone(), raise(it))));
        changes.push((path, Op::Create(create)));
    }
    changes.extend(counters.into_iter().chain(acls));
    write(client, changes).await?;
    Ok(json!({ "created": znodes.len() }))
}
