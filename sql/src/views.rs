//! Views: named queries, which are stored among the declarations and expanded into the WITH clause of a query that uses them.
//!
//! Invariants: a view is read with the permissions of the query's user. A job keeps the definitions with which it was created.
use crate::catalog::Catalog;
use crate::inference::Tables;
use crate::query::Query;
use crate::statement::{self, Statement};
use crate::tree;
use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most views that one query can use, directly or through other views.
const VIEWS_MAX: usize = 32;

/// The CREATE statements of views, by name.
pub(crate) type Views = BTreeMap<String, String>;

/// The data of a view's znode.
pub(crate) fn znode(statement: &str) -> String {
    json!({ "kind": "view", "sql": statement.trim() }).to_string()
}

/// The statement in the data of a declaration, if it is a view.
pub(crate) fn statement_in(znode: &str) -> Option<String> {
    let stored: Value = serde_json::from_str(znode).ok()?;
    stored["sql"].as_str().filter(|_| stored["kind"] == "view").map(str::to_owned)
}

/// Expands the views in a query. `views` takes precedence over the catalog, and receives the definitions that are used. The names
/// in `tables` are not views.
pub(crate) async fn expand(
    query: Query,
    views: &mut Views,
    tables: &Tables,
    catalog: &mut Catalog,
) -> Result<Query> {
    let (mut pending, mut found) = (query.relations(), BTreeMap::<String, Query>::new());
    while let Some(name) = pending.pop_first() {
        if found.contains_key(&name) || tables.contains_key(&name) || tree::name(&name).is_err() {
            continue;
        }
        let text = match views.get(&name) {
            Some(text) => Some(text.clone()),
            None => catalog.view(&name).await?,
        };
        let Some(text) = text else { continue };
        let Statement::CreateView { query, .. } =
            statement::parse(&text).with_context(|| format!("the view {name}"))?
        else {
            bail!("the view {name} is not defined by CREATE VIEW; DROP it");
        };
        ensure!(found.len() < VIEWS_MAX, "a query can use at most {VIEWS_MAX} views");
        pending.extend(query.relations());
        views.insert(name.clone(), text);
        found.insert(name, query);
    }
    // Each view comes after those that it reads.
    let mut ordered = Vec::new();
    while let Some(first) = found.keys().next().cloned() {
        let next = found.iter().find(|(_, it)| it.relations().iter().all(|name| !found.contains_key(name)));
        let name = next
            .map(|it| it.0.clone())
            .with_context(|| format!("the view {first} depends on a view that reads itself"))?;
        ordered.extend(found.remove_entry(&name));
    }
    if ordered.is_empty() { Ok(query) } else { query.with(&ordered) }
}

/// Expands the current definitions of the views in a query.
pub(crate) async fn expand_current(query: Query, catalog: &mut Catalog) -> Result<Query> {
    expand(query, &mut Views::new(), &Tables::new(), catalog).await
}
