//! Searches a subtree for names and data, depth first.
//!
//! Invariants: a request does bounded work and returns the path after which the next one continues. The tree is locked for one znode at a
//! time. Subtrees that the user may not read are skipped and counted.
use super::RequestContext;
use super::blob;
use super::paging::ROWS;
use super::problem::{CallResult, Problem};
use super::text_search::{check_length, contains, data_contains};
use super::znodes::{child_of, smallest};
use serde::Deserialize;
use serde_json::json;
use tree::TreeError;

/// The bytes of names and data that one request examines.
const BUDGET_BYTES: usize = 8 << 20;
/// What each znode adds to that.
const ZNODE_COST: usize = 256;
/// How many child names are copied at a time.
const NAMES_MAX: usize = 16_384;
/// Znodes with longer paths are skipped, which bounds the stack.
const PATH_BYTES_MAX: usize = 2048;
const SHOWN_BYTES: usize = 200;

#[derive(Deserialize)]
pub(super) struct Query {
    path: String,
    text: String,
    /// `next` of the previous response.
    after: Option<String>,
}

/// A znode whose children are being visited.
struct Level {
    path: String,
    /// The next names, in reverse order.
    pending: Vec<String>,
    /// The name after which more children may follow.
    more_after: Option<String>,
}

impl Level {
    fn new(path: &str, after: &str) -> Level {
        Level { path: path.to_owned(), pending: Vec::new(), more_after: Some(after.to_owned()) }
    }
}

/// The stack of a search below `root` that has just visited `last`.
fn resume(root: &str, last: &str) -> Option<Vec<Level>> {
    let (mut stack, mut path) = (Vec::new(), root.to_owned());
    for name in last
        .strip_prefix(root)
        .filter(|_| last.len() <= PATH_BYTES_MAX)?
        .split('/')
        .filter(|it| !it.is_empty())
    {
        stack.push(Level::new(&path, name));
        path = child_of(&path, name);
    }
    stack.push(Level::new(&path, ""));
    Some(stack)
}

pub(super) async fn search(
    context: &RequestContext<'_>,
    Query { path: root, text, after }: Query,
) -> CallResult {
    let client = context.tree()?;
    client.read(|view| view.node(&root).map(drop)).map_err(|error| Problem::of_znode(&root, error))?;
    check_length(&text)?;
    let invalid = || {
        Problem::bad(format!(
            "A search must start below {root}, at a path of at most {PATH_BYTES_MAX} bytes."
        ))
    };
    let mut stack = resume(&root, after.as_ref().unwrap_or(&root)).ok_or_else(invalid)?;
    let (mut rows, mut next, mut spent, mut searched, mut skipped) = (Vec::new(), None, 0, 0, 0);
    while let Some(level) = stack.last_mut() {
        tokio::task::coop::consume_budget().await;
        let Some(name) = level.pending.pop() else {
            let Some(after) = level.more_after.take() else {
                stack.pop();
                continue;
            };
            level.pending = client.read(|view| {
                let Ok(node) = view.node(&level.path) else { return Vec::new() };
                let names = node.children().filter(|name| **name > *after);
                let first = smallest(names, NAMES_MAX.min(node.child_count()));
                level.more_after = first.get(NAMES_MAX - 1).map(|name| (*name).to_owned());
                let (short, long): (Vec<_>, Vec<_>) =
                    first.into_iter().partition(|name| level.path.len() + name.len() < PATH_BYTES_MAX);
                skipped += long.len();
                short.into_iter().rev().map(str::to_owned).collect()
            });
            spent += level.pending.iter().map(|name| name.len() + size_of::<String>()).sum::<usize>();
            continue;
        };
        let path = child_of(&level.path, &name);
        let read = client
            .read(|view| view.node(&path).map(|node| (node.data().map(<[u8]>::to_vec), node.child_count())));
        let (data, children) = match read {
            Ok(found) => found,
            Err(TreeError::NoAuth) => {
                skipped += 1;
                (None, 0)
            }
            Err(_) => continue,
        };
        let bytes = data.as_deref().unwrap_or_default();
        let label = if text.contains('/') { &path } else { &name };
        if contains(label.as_bytes(), &text) || data_contains(bytes, &text) {
            rows.push(json!({ "path": path, "data": blob::show(data.as_deref(), SHOWN_BYTES) }));
        }
        searched += 1;
        spent += ZNODE_COST + bytes.len();
        if rows.len() == ROWS || spent > BUDGET_BYTES {
            next = Some(path);
            break;
        }
        if children > 0 {
            stack.push(Level::new(&path, ""));
        }
    }
    Ok(json!({ "rows": rows, "next": next, "searched": searched, "skipped": skipped }))
}
