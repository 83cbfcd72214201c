//! Metadata statements: SHOW, DESCRIBE, and the table of group offsets.
use crate::catalog::Catalog;
use crate::execution::OutputOptions;
use crate::jobs::overview;
use crate::query::Query;
use crate::statement::Listing;
use crate::table::Keeps;
use crate::topic::{self, Spans};
use crate::{select, tree, views};
use anyhow::Result;
use client::kafka::Kafka;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use datafusion::catalog::{MemTable, TableProvider};
use rows::{Format, Kind};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the table that has a row for each offset that a group has committed.
pub(crate) const GROUPS: &str = "__groups";

pub(crate) async fn list(what: Listing, catalog: &mut Catalog, output_options: &OutputOptions) -> Result<()> {
    let (columns, rows) = match what {
        Listing::Topics => {
            let topics = catalog.kafka.cluster().await?.topics;
            (
                vec![("topic", Kind::Text), ("partitions", Kind::Bigint)],
                topics.iter().map(|it| json!([it.name, it.partitions.len()])).collect(),
            )
        }
        Listing::Declared(keeps) => (
            ["name", "topic", "format"].map(|name| (name, Kind::Text)).to_vec(),
            declared(keeps, catalog).await?,
        ),
        Listing::Views => {
            catalog.tree.demand()?;
            let mut rows = Vec::new();
            for name in catalog.tree.children(tree::TABLES).await? {
                rows.extend(catalog.view(&name).await?.map(|statement| json!([name, statement])));
            }
            (vec![("name", Kind::Text), ("statement", Kind::Text)], rows)
        }
        Listing::Jobs => (overview::COLUMNS.to_vec(), overview::rows(catalog).await?),
    };
    output_options.output.lock().list(&columns, &rows)
}

async fn declared(keeps: Keeps, catalog: &mut Catalog) -> Result<Vec<Value>> {
    catalog.tree.demand()?;
    let mut names =
        [catalog.tree.children(tree::TABLES).await?, catalog.tree.children(tree::JOBS).await?].concat();
    names.sort_unstable();
    let mut rows = Vec::new();
    for name in names {
        if catalog.view(&name).await?.is_some() {
            continue;
        }
        let Some(table) = catalog.declared(&name).await?.filter(|table| table.keeps == keeps) else {
            continue;
        };
        let format = match &table.layout.format {
            Format::Framed { name, .. } => name.as_str(),
            Format::Json => "json",
            Format::Csv(_) => "csv",
            Format::Avro(_) => "avro",
            Format::Text => "text",
            Format::Bytes => "bytes",
        };
        rows.push(json!([name, table.topic, format]));
    }
    Ok(rows)
}

pub(crate) async fn describe(
    name: &str,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<()> {
    let schema = match name {
        GROUPS => groups(&catalog.kafka).await?.schema(),
        name if catalog.view(name).await?.is_some() => {
            let query = views::expand_current(Query::all_of(name)?, catalog).await?;
            select::describe(&query, catalog, output_options).await?.inner().clone()
        }
        name => catalog.table(name).await?.layout.schema().into(),
    };
    let rows = schema.fields().iter().filter(|it| !it.name().contains(rows::REST)).map(|field| {
        match field.data_type() {
            datafusion::arrow::datatypes::DataType::Binary => json!([field.name(), "BYTEA"]),
            other => json!([field.name(), Kind::of(other).to_string()]),
        }
    });
    output_options
        .output
        .lock()
        .list(&[("column", Kind::Text), ("type", Kind::Text)], &rows.collect::<Vec<_>>())
}

/// The offsets of all groups that the user may see.
pub(crate) async fn groups(kafka: &Kafka) -> Result<Arc<dyn TableProvider>> {
    let (mut extents, mut rows) = (BTreeMap::<String, Spans>::new(), Vec::new());
    let topics = kafka.cluster().await?.topics;
    // Share groups have no committed offsets.
    for group in kafka.groups().await?.into_iter().filter(|group| group.kind != "share") {
        for ((name, partition), committed) in kafka.committed(&group.name).await? {
            if !extents.contains_key(&name) && topics.iter().any(|topic| topic.name == name) {
                extents.insert(name.clone(), topic::extent(kafka, &name).await?);
            }
            let end = extents.get(&name).and_then(|spans| Some(spans.get(&partition)?.end));
            let lag = end.map(|end| (end - committed.offset).max(0));
            rows.push((
                [group.name.clone(), name],
                [Some(partition.into()), Some(committed.offset), end, lag],
            ));
        }
    }
    let texts =
        |at: usize| Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row.0[at]))) as ArrayRef;
    let numbers = |at: usize| Arc::new(rows.iter().map(|row| row.1[at]).collect::<Int64Array>()) as ArrayRef;
    let columns = [
        ("group_id", texts(0)),
        ("topic", texts(1)),
        ("partition", numbers(0)),
        ("committed", numbers(1)),
        ("end_offset", numbers(2)),
        ("lag", numbers(3)),
    ];
    let all = RecordBatch::try_from_iter(columns)?;
    Ok(Arc::new(MemTable::try_new(all.schema(), vec![vec![all]])?))
}
