//! A one-time SELECT over the data that the topics contain when it starts.
use crate::catalog::Catalog;
use crate::execution::OutputOptions;
use crate::inference::{self, Tables};
use crate::planner::{self, Planner};
use crate::query::Query;
use crate::registry::Registry;
use crate::source::Source;
use crate::topic::{self, Spans};
use crate::{compaction, newest, show};
use anyhow::Result;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt as _;
use rows::Kind;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Prints the rows of a query.
pub(crate) async fn run(query: &Query, catalog: &mut Catalog, output_options: &OutputOptions) -> Result<()> {
    let begin = |schema: &DFSchema| output_options.output.lock().columns(schema);
    execute(query, catalog, output_options, begin, |rows| output_options.show(rows)).await
}

/// Passes the columns of a query to `begin`, and then its rows to `receive` for as long as that returns true.
pub(crate) async fn execute(
    query: &Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
    begin: impl FnOnce(&DFSchema) -> Result<()>,
    mut receive: impl FnMut(&RecordBatch) -> Result<bool>,
) -> Result<()> {
    let mut inputs = Inputs::open(query, catalog).await?;
    let mut first = Some(inputs.logical_plan(query, catalog, output_options).await?);
    let mut tree =
        std::mem::replace(&mut catalog.tree, crate::tree::Tree::Absent("the session is closed".to_owned()));
    let printing = async {
        loop {
            let plan = match first.take() {
                Some(plan) => plan,
                None => inputs.logical_plan(query, catalog, output_options).await?,
            };
            let (state, logical, physical) = inputs.physical_plan(&plan, output_options).await?;
            let mut stream = execute_stream(physical, state.task_ctx())?;
            let mut next = stream.try_next().await?;
            if inputs.widen(output_options, &catalog.registry).await {
                output_options.meter.restart();
                continue;
            }
            begin(logical.schema())?;
            while let Some(rows) = next
                && receive(&rows)?
            {
                next = stream.try_next().await?;
            }
            return Ok(());
        }
    };
    tokio::join!(tree.close(), printing).1
}

/// The plan of a query as it is written.
pub(crate) async fn plan(
    query: &Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<LogicalPlan> {
    Inputs::open(query, catalog).await?.logical_plan(query, catalog, output_options).await
}

/// The columns of a query, without executing it.
pub(crate) async fn describe(
    query: &Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<DFSchemaRef> {
    let mut inputs = Inputs::open(query, catalog).await?;
    let plan = inputs.logical_plan(query, catalog, output_options).await?;
    Ok(inputs.planner.context.state().optimize(&plan)?.schema().clone())
}

/// Prints what a query would do and read.
pub(crate) async fn explain(
    query: &Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<()> {
    let mut inputs = Inputs::open(query, catalog).await?;
    let plan = inputs.logical_plan(query, catalog, output_options).await?;
    let (_, logical, _) = inputs.physical_plan(&plan, output_options).await?;
    let steps = logical.display_indent().to_string();
    let lines: Vec<_> = steps
        .lines()
        .map(str::to_owned)
        .chain(output_options.meter.planned())
        .map(|line| json!([line]))
        .collect();
    output_options.output.lock().list(&[("plan", Kind::Text)], &lines)
}

/// The tables of a query, and their offsets at its start.
struct Inputs {
    planner: Planner,
    tables: Tables,
    extents: BTreeMap<String, Spans>,
    /// The source that was registered last.
    last: Option<Arc<Source>>,
}

impl Inputs {
    async fn open(query: &Query, catalog: &mut Catalog) -> Result<Inputs> {
        let (planner, mut tables, mut extents) = (Planner::new(None, false)?, Tables::new(), BTreeMap::new());
        for name in planner.names(query)? {
            if name == show::GROUPS {
                planner.register(&name, show::groups(&catalog.kafka).await?)?;
                continue;
            }
            let table = catalog.table(&name).await?;
            extents.insert(name.clone(), topic::extent_of_query(&catalog.kafka, &table.topic).await?);
            tables.insert(name, table);
        }
        Ok(Inputs { planner, tables, extents, last: None })
    }

    async fn logical_plan(
        &mut self,
        query: &Query,
        catalog: &Catalog,
        output_options: &OutputOptions,
    ) -> Result<LogicalPlan> {
        let planning = inference::plan(&self.planner, query, &mut self.tables, |name, table| {
            let source =
                Source::new(table, self.extents[name].clone(), catalog, output_options.meter.clone());
            self.last.insert(Arc::new(source)).clone()
        });
        let plan = planner::human_readable(planning.await?, query)?;
        compaction::check_joins(&plan, catalog).await?;
        Ok(plan)
    }

    async fn physical_plan(
        &self,
        plan: &LogicalPlan,
        output_options: &OutputOptions,
    ) -> Result<(SessionState, LogicalPlan, Arc<dyn ExecutionPlan>)> {
        let state = self.planner.context.state();
        let logical = state.optimize(plan)?;
        if let Some(source) = self.last.as_ref().filter(|_| self.tables.len() == 1) {
            newest::narrow(&state, &logical, source, &output_options.meter).await?;
        }
        let physical = state.query_planner().create_physical_plan(&logical, &state).await?;
        Ok((state, logical, physical))
    }

    /// Gives the inferred columns that the scan has contradicted wider decimals, or else the type JSON. Returns whether there were any.
    async fn widen(&mut self, output_options: &OutputOptions, registry: &Registry) -> bool {
        let mut has_changed = false;
        for table in
            self.tables.values_mut().filter(|it| it.layout.inferred && !output_options.meter.is_cut())
        {
            for field in &mut table.layout.fields {
                if field.kind == Kind::Json || !output_options.meter.has_mismatch(&table.topic, &field.name) {
                    continue;
                }
                let former = field.kind.clone();
                for others in registry.known_fields(&table.topic).await {
                    rows::framed::widen_decimals(std::slice::from_mut(field), &others);
                }
                has_changed = true;
                let rows::Field { name, kind, .. } = field;
                if *kind == former {
                    rows::warnings::warn("widened", name, || {
                        format!(
                            "{name} is {kind} in the sample but not in all records, so it is read as JSON"
                        )
                    });
                    *kind = Kind::Json;
                }
            }
        }
        has_changed
    }
}
