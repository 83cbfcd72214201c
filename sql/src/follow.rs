//! A SELECT that goes on: it tells the rows of records as they come, from the moment that it begins. It keeps nothing when it ends.
use crate::catalog::Catalog;
use crate::execution::Answer;
use crate::flow::feed::Feed;
use crate::flow::{Blueprint, DELAY_MS, Flow, OnError};
use crate::query::Query;
use crate::{planner, topic};
use anyhow::{Context as _, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::sql::sqlparser::ast::LimitClause;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Prints rows until LIMIT or a limit is reached.
pub(crate) async fn run(mut query: Query, catalog: &mut Catalog, answer: &Answer) -> Result<()> {
    let mut left = take_limit(&mut query)?;
    let shape = |plan| planner::for_people(plan, &query);
    let blueprint = Blueprint::new(&query, shape, &mut BTreeMap::new(), catalog).await?;
    catalog.tree.close().await;
    let mut flow = Flow::new(&blueprint, OnError::Null, DELAY_MS, &catalog.registry)?;
    let name = flow.source().topic.clone();
    let ends = topic::tails(&topic::extent(&catalog.kafka, &name).await?, 0);
    answer.meter.plan(&name, &ends);
    let mut feed = Feed::start(
        &catalog.kafka,
        &name,
        ends.iter().map(|(partition, span)| (*partition, span.end)).collect(),
        ends.len(),
    );
    answer.output.lock().columns(blueprint.plan.schema())?;
    while left > 0 {
        answer.output.lock().flush()?;
        if answer.meter.deadline().is_some_and(|deadline| Instant::now() >= deadline) {
            answer.meter.run_out_of_time();
            break;
        }
        let rows = round(&mut flow, &mut feed, catalog, answer).await?;
        for rows in rows {
            let wanted = left.min(rows.num_rows());
            left = if answer.show(&rows.slice(0, wanted))? { left - wanted } else { 0 };
        }
        left = if answer.meter.is_cut() { 0 } else { left };
    }
    Ok(())
}

async fn round(
    flow: &mut Flow,
    feed: &mut Feed,
    catalog: &Catalog,
    answer: &Answer,
) -> Result<Vec<RecordBatch>> {
    let (arrived, name) = (feed.gather().await?, flow.source().topic.clone());
    feed.look(flow.has_windows()).await?;
    flow.refresh_tables(&catalog.kafka, !arrived.is_empty()).await?;
    let mut rows = Vec::new();
    for fetched in arrived.iter().take_while(|fetched| answer.meter.admits(&name, fetched)) {
        let taken = flow.take(fetched).await?;
        if let Some(reason) = taken.halt {
            anyhow::bail!(reason);
        }
        feed.advance(fetched.partition, taken.next);
        answer.meter.count_records(taken.records, taken.bad.len() as u64, taken.bad.into_values().next());
        rows.extend(taken.rows);
    }
    rows.extend(flow.changes(feed)?.map(|changes| changes.rows));
    Ok(rows)
}

/// Takes the outermost LIMIT off a query, and gives its count.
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
