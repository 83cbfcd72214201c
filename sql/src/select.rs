//! A SELECT that is answered at once, from what the topics hold when it begins.
use crate::catalog::Catalog;
use crate::execution::Answer;
use crate::planner::{self, Planner};
use crate::query::Query;
use crate::source::Source;
use crate::{newest, show};
use anyhow::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt as _;
use rows::Kind;
use serde_json::json;
use std::sync::Arc;

/// Prints the rows of a query.
pub(crate) async fn run(query: &Query, catalog: &mut Catalog, answer: &Answer) -> Result<()> {
    let (state, logical, physical) = plan(query, catalog, answer).await?;
    answer.output.lock().columns(logical.schema())?;
    let printing = async {
        let mut stream = execute_stream(physical, state.task_ctx())?;
        while let Some(rows) = stream.try_next().await?
            && answer.show(&rows)?
        {}
        Ok(())
    };
    tokio::join!(catalog.tree.close(), printing).1
}

/// Prints what a query would do and read.
pub(crate) async fn explain(query: &Query, catalog: &mut Catalog, answer: &Answer) -> Result<()> {
    let (_, logical, _) = plan(query, catalog, answer).await?;
    let steps = logical.display_indent().to_string();
    let lines: Vec<_> =
        steps.lines().map(str::to_owned).chain(answer.meter.planned()).map(|line| json!([line])).collect();
    answer.output.lock().list(&[("plan", Kind::Text)], &lines)
}

async fn plan(
    query: &Query,
    catalog: &mut Catalog,
    answer: &Answer,
) -> Result<(SessionState, LogicalPlan, Arc<dyn ExecutionPlan>)> {
    let (planner, mut sources) = (Planner::new(None)?, Vec::new());
    for name in planner.names(query)? {
        if name == show::GROUPS {
            planner.register(&name, show::groups(&catalog.kafka).await?)?;
            continue;
        }
        let source =
            Arc::new(Source::open(catalog.table(&name).await?, catalog, answer.meter.clone()).await?);
        planner.register(&name, source.clone())?;
        sources.push(source);
    }
    let plan = planner::for_people(planner.plan(query).await?, query)?;
    let state = planner.context.state();
    let logical = state.optimize(&plan)?;
    if let [source] = &sources[..] {
        newest::narrow(&state, &logical, source, &answer.meter).await?;
    }
    let physical = state.query_planner().create_physical_plan(&logical, &state).await?;
    Ok((state, logical, physical))
}
