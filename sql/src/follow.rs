//! A continuous SELECT: it emits rows for the records that arrive after it starts, and persists no state. A table that it
//! aggregates or joins is read from its beginning.
use crate::catalog::Catalog;
use crate::execution::OutputOptions;
use crate::flow::feed::Feed;
use crate::flow::{Blueprint, Copies, Flow, Settings};
use crate::query::Query;
use crate::table::Keeps;
use crate::{planner, topic};
use anyhow::{Context as _, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::sql::sqlparser::ast::LimitClause;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Prints rows until LIMIT or a limit is reached.
pub(crate) async fn run(
    mut query: Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<()> {
    let mut left = take_limit(&mut query)?;
    let shape = |plan| planner::human_readable(plan, &query);
    let blueprint =
        Blueprint::new(&query, shape, &mut BTreeMap::new(), false, Copies::Fields, catalog).await?;
    catalog.tree.close().await;
    let (mut flow, mut feed) =
        (Flow::new(&blueprint, Settings::default(), &catalog.registry)?, Feed::new(&catalog.kafka));
    for input in &flow.inputs {
        let extent = topic::extent(&catalog.kafka, &input.topic).await?;
        let spans = if input.keeps == Keeps::Table { extent } else { topic::tails(&extent, 0) };
        output_options.meter.plan(&input.topic, &spans);
        feed.add(
            &input.topic,
            &spans.iter().map(|(partition, span)| (*partition, span.start)).collect(),
            spans.len(),
        );
    }
    output_options.output.lock().columns(&blueprint.schema)?;
    while left > 0 {
        output_options.output.lock().flush()?;
        if output_options.meter.deadline().is_some_and(|deadline| Instant::now() >= deadline) {
            output_options.meter.run_out_of_time();
            break;
        }
        let rows = round(&mut flow, &mut feed, catalog, output_options).await?;
        for rows in rows {
            let wanted = left.min(rows.num_rows());
            left = if output_options.show(&rows.slice(0, wanted))? { left - wanted } else { 0 };
        }
        left = if output_options.meter.is_cut() { 0 } else { left };
    }
    Ok(())
}

async fn round(
    flow: &mut Flow,
    feed: &mut Feed,
    catalog: &Catalog,
    output_options: &OutputOptions,
) -> Result<Vec<RecordBatch>> {
    let (arrived, mut outputs) = (flow.gather(feed).await?, Vec::new());
    feed.look(flow.has_watermark()).await?;
    flow.refresh_tables(&catalog.kafka, !arrived.is_empty()).await?;
    for (input, fetched) in &arrived {
        let name = flow.inputs[*input].topic.clone();
        if !output_options.meter.admits(&name, fetched) {
            break;
        }
        let output = flow.take(*input, fetched, feed).await?;
        if let Some(reason) = output.halt {
            anyhow::bail!(reason);
        }
        let first = |all: &BTreeMap<i64, String>| {
            all.iter().next().map(|(offset, it)| topic::fault(&name, fetched.partition, *offset, it))
        };
        output_options.meter.count_records(output.records, output.bad.count(), first(&output.bad.records));
        if let Some(record) = first(&output.late.records) {
            rows::warnings::warn("late", "", || format!("late records were dropped, such as {record}"));
        }
        outputs.push(output);
    }
    outputs.push(flow.flush(feed, &mut |_, _| {})?);
    Ok(outputs.into_iter().flat_map(|it| it.rows).map(|it| it.data).collect())
}

/// Removes the outermost LIMIT from a query, and returns its count.
fn take_limit(query: &mut Query) -> Result<usize> {
    let count = match query.tree.limit_clause.take() {
        None => return Ok(usize::MAX),
        Some(LimitClause::LimitOffset { limit: Some(count), offset: None, limit_by })
            if limit_by.is_empty() =>
        {
            count.to_string().parse().ok()
        }
        Some(_) => None,
    };
    count.context("LIMIT must be a plain number in a continuous query")
}
