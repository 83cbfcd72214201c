//! Adapts inferred schemas to a query, so that its result does not depend on what the sample happened to contain.
use crate::planner::Planner;
use crate::query::{Query, Star};
use crate::table::Table;
use anyhow::{Result, bail};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, SchemaError};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, SetExpr};
use rows::{Field, Kind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The streams and tables of a query, by name.
pub(crate) type Tables = BTreeMap<String, Table>;

/// Plans a query. A column that an inferred schema lacks is added to it with the type JSON.
pub(crate) async fn plan(
    planner: &Planner,
    query: &Query,
    tables: &mut Tables,
    mut provider: impl FnMut(&str, Table) -> Arc<dyn TableProvider>,
) -> Result<LogicalPlan> {
    loop {
        for (name, table) in tables.iter() {
            planner.register(name, provider(name, with_rest(table, query)))?;
        }
        match planner.plan(query).await {
            Err(error) if add_missing(&error, query, tables)? => {}
            Ok(plan) => {
                let (names, before) = (crate::dialect::used_as_text(&plan)?, tables.clone());
                tables
                    .values_mut()
                    .filter(|it| it.layout.inferred)
                    .for_each(|it| keep_text(&mut it.layout.fields, &names));
                if *tables == before {
                    return Ok(plan);
                }
            }
            failed => return failed,
        }
    }
}

/// Changes inferred timestamps with these names to JSON, so that string functions see the text as it was written.
fn keep_text(fields: &mut [Field], names: &[String]) {
    for field in fields {
        match element(&mut field.kind) {
            kind @ Kind::Instant { .. } if names.contains(&field.name) => *kind = Kind::Json,
            Kind::Object(members) => keep_text(members, names),
            _ => {}
        }
    }
}

/// The innermost element type of an array, or any other type itself.
fn element(kind: &mut Kind) -> &mut Kind {
    match kind {
        Kind::Array(item) => element(item),
        other => other,
    }
}

/// Adds the hidden column through which `*` includes the fields that the sample did not contain.
pub(crate) fn with_rest(table: &Table, query: &Query) -> Table {
    let mut table = table.clone();
    if table.layout.inferred
        && query.star() != Star::Absent
        && !query.has_keyword(&["UNION", "INTERSECT", "NATURAL"])
    {
        table.layout.fields.push(Field::new(rows::REST, Kind::Verbatim));
    }
    table
}

pub(crate) fn warn_of_unsampled(name: &str) {
    rows::warnings::warn("unsampled", name, || {
        format!("no sampled record has the field {name}; it is read as JSON, and is NULL where it is missing")
    });
}

/// Returns whether the error was about a column that has now been added.
fn add_missing(error: &anyhow::Error, query: &Query, tables: &mut Tables) -> Result<bool> {
    let Some(DataFusionError::SchemaError(error, _)) = error.downcast_ref().map(DataFusionError::find_root)
    else {
        return Ok(false);
    };
    let SchemaError::FieldNotFound { field, valid_fields } = &**error else { return Ok(false) };
    let path: Vec<String> =
        field.relation.iter().flat_map(|it| it.to_vec()).chain([field.name.clone()]).collect();
    let qualifiers: Vec<&str> =
        valid_fields.iter().filter_map(|it| Some(it.relation.as_ref()?.table())).collect();
    let (qualifiers, name) = match &path[..] {
        [table, name, ..] if qualifiers.contains(&&**table) => (vec![&**table], name),
        _ => (qualifiers, &path[0]),
    };
    let in_scope: Vec<String> = qualifiers.into_iter().flat_map(|it| query.tables_behind(it)).collect();
    let mut candidates: Vec<_> = tables.iter_mut().filter(|(_, it)| it.layout.inferred).collect();
    if !in_scope.is_empty() {
        candidates.retain(|(it, _)| in_scope.contains(it));
    }
    // A name that differs only in case is a mistake, for which DataFusion's message has the advice.
    let is_known = |it: &Column| it.name.eq_ignore_ascii_case(name);
    if valid_fields.is_empty()
        || name.starts_with('$')
        || valid_fields.iter().any(|it| is_known(it) && it.name != *name)
    {
        return Ok(false);
    }
    match &mut candidates[..] {
        [(_, table)] if table.layout.schema().index_of(name).is_err() => {
            let fields = &mut table.layout.fields;
            if let Some(renamed) = fields.iter().find(|it| it.aliases.contains(name)).cloned() {
                let others = renamed.aliases.iter().chain([&renamed.name]).filter(|it| *it != name);
                fields.push(Field { name: name.clone(), aliases: others.cloned().collect(), ..renamed });
                return Ok(true);
            }
            fields.push(Field::new(name, Kind::Json));
        }
        [_, _, ..] => bail!("no sampled record has the field {name}; qualify it with its stream or table"),
        _ => return Ok(false),
    }
    warn_of_unsampled(name);
    Ok(true)
}

/// Removes the inferred types of the values that a continuous query only copies. They then keep their text, and may change type.
pub(crate) fn relax(table: &mut Table, query: &Query) {
    let SetExpr::Select(select) = &*query.tree.body else { return };
    let copies = |name: &str| {
        let is_column = |expr: &Expr| match expr {
            Expr::Identifier(it) => it.value == name,
            Expr::CompoundIdentifier(path) => path.last().is_some_and(|it| it.value == name),
            _ => false,
        };
        let is_copy = |item: &&SelectItem| match item {
            SelectItem::UnnamedExpr(expr) => is_column(expr),
            SelectItem::ExprWithAlias { expr, alias } => {
                is_column(expr) && query.mentions(&alias.value) == 1 && !alias.value.starts_with('_')
            }
            _ => false,
        };
        select.projection.iter().filter(is_copy).count()
    };
    // These can compare a column without naming it again.
    let compares = query.has_keyword(&["GROUP", "DISTINCT", "NATURAL", "UNION"]);
    if table.layout.inferred {
        relax_fields(&mut table.layout.fields, &|name| match query.mentions(name) {
            0 => !query.has_keyword(&["NATURAL", "UNION"]),
            count => !compares && count == copies(name),
        });
    }
}

fn relax_fields(fields: &mut [Field], is_copied: &dyn Fn(&str) -> bool) {
    for field in fields {
        // The decoder renames nested fields by their types.
        if is_copied(&field.name) && !field.kind.has_aliases() {
            field.kind = Kind::Verbatim;
        } else if let Kind::Object(members) = element(&mut field.kind) {
            relax_fields(members, is_copied);
        }
    }
}
