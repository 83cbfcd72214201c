//! A plan as the steps that rows of one topic pass, one after the other.
//!
//! Invariant: what a flow can't do is refused by name; no operator is passed over.
use super::Blueprint;
use super::grouping::Grouping;
use super::lookup::Lookup;
use crate::table::Table;
use anyhow::{Context as _, Result, bail, ensure};
use datafusion::arrow::array::{ArrayRef, AsArray as _, BooleanArray, RecordBatch};
use datafusion::arrow::compute::{cast, filter_record_batch};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use std::sync::Arc;

/// An expression, ready to be computed.
pub(super) type Compiled = Arc<dyn PhysicalExpr>;

pub(super) enum Step {
    Filter(Compiled),
    Project(Vec<Compiled>),
    Join(Box<Lookup>),
}

pub(super) struct Chain {
    /// The name in FROM.
    pub(super) name: String,
    pub(super) table: Table,
    /// Those of its columns that are read.
    pub(super) columns: Vec<usize>,
    pub(super) steps: Vec<Step>,
    /// The groups that the rows end in.
    pub(super) grouping: Option<Grouping>,
}

impl Blueprint {
    /// Expressions over the rows of `input`.
    pub(super) fn compile<'a>(
        &self,
        exprs: impl IntoIterator<Item = &'a Expr>,
        input: &LogicalPlan,
    ) -> Result<Vec<Compiled>> {
        exprs
            .into_iter()
            .map(|expr| Ok(self.state.create_physical_expr(expr.clone(), input.schema())?))
            .collect()
    }
}

impl Chain {
    pub(super) fn of(plan: &LogicalPlan, blueprint: &Blueprint) -> Result<Chain> {
        let below = |input| Chain::of(input, blueprint);
        match plan {
            LogicalPlan::TableScan(scan) => {
                let name = scan.table_name.table();
                let table =
                    blueprint.tables.get(name).with_context(|| format!("{name} is not a topic"))?.clone();
                let columns = scan
                    .projection
                    .clone()
                    .unwrap_or_else(|| (0..table.layout.schema().fields().len()).collect());
                Ok(Chain { name: name.to_owned(), table, columns, steps: Vec::new(), grouping: None })
            }
            LogicalPlan::SubqueryAlias(it) => below(&it.input),
            LogicalPlan::Projection(it) => {
                Ok(below(&it.input)?.then([Step::Project(blueprint.compile(&it.expr, &it.input)?)]))
            }
            LogicalPlan::Filter(it) => Ok(below(&it.input)?
                .then(blueprint.compile([&it.predicate], &it.input)?.into_iter().map(Step::Filter))),
            LogicalPlan::Join(join) => {
                let (stream, table) = (below(&join.left)?.ungrouped()?, below(&join.right)?.ungrouped()?);
                let lookup = Step::Join(Lookup::new(join, table, blueprint)?.into());
                ensure!(
                    join.filter.is_none() || join.join_type == JoinType::Inner,
                    "in a continuous query, the ON clause of a LEFT JOIN supports only = between the two sides"
                );
                Ok(stream
                    .then([lookup])
                    .then(blueprint.compile(&join.filter, plan)?.into_iter().map(Step::Filter)))
            }
            LogicalPlan::Aggregate(it) => {
                let (arguments, grouping) = Grouping::new(it, blueprint)?;
                Ok(Chain {
                    grouping: Some(grouping),
                    ..below(&it.input)?.ungrouped()?.then([Step::Project(arguments)])
                })
            }
            other => bail!(
                "a continuous query cannot have {}; it supports projections, WHERE, JOIN with tables, GROUP BY and HAVING",
                words_of(other)
            ),
        }
    }

    fn then(mut self, steps: impl IntoIterator<Item = Step>) -> Chain {
        self.grouping.as_mut().map_or(&mut self.steps, |grouping| &mut grouping.after).extend(steps);
        self
    }

    fn ungrouped(self) -> Result<Chain> {
        ensure!(
            self.grouping.is_none(),
            "a continuous query cannot join or regroup its own aggregates; split it into two jobs"
        );
        Ok(self)
    }
}

fn words_of(plan: &LogicalPlan) -> &'static str {
    match plan {
        LogicalPlan::Sort(_) => "ORDER BY",
        LogicalPlan::Limit(_) => "LIMIT",
        LogicalPlan::Distinct(_) => "DISTINCT",
        LogicalPlan::Union(_) => "UNION",
        LogicalPlan::Window(_) => "OVER",
        LogicalPlan::Unnest(_) => "unnest",
        LogicalPlan::EmptyRelation(_) | LogicalPlan::Values(_) => "a source that is not a topic",
        _ => "this construct",
    }
}

/// The values of expressions for some rows.
pub(super) fn evaluate(exprs: &[Compiled], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| Ok(expr.evaluate(rows)?.into_array(rows.num_rows())?)).collect()
}

pub(super) fn apply(steps: &[Step], rows: RecordBatch) -> Result<RecordBatch> {
    steps.iter().try_fold(rows, |rows, step| step.apply(rows))
}

impl Step {
    /// Keeps so many columns.
    pub(super) fn first_columns(count: usize) -> Step {
        Step::Project((0..count).map(|place| Arc::new(Column::new("", place)) as Compiled).collect())
    }

    /// Which rows pass, if it is a filter.
    pub(super) fn mask(&self, rows: &RecordBatch) -> Result<Option<BooleanArray>> {
        let Step::Filter(condition) = self else { return Ok(None) };
        Ok(Some(
            cast(&condition.evaluate(rows)?.into_array(rows.num_rows())?, &DataType::Boolean)?
                .as_boolean()
                .clone(),
        ))
    }

    pub(super) fn apply(&self, rows: RecordBatch) -> Result<RecordBatch> {
        match self {
            Step::Project(exprs) => Ok(rows::nameless(evaluate(exprs, &rows)?, rows.num_rows())?),
            Step::Join(lookup) => lookup.join(&rows),
            Step::Filter(_) => Ok(self
                .mask(&rows)?
                .map(|mask| filter_record_batch(&rows, &mask))
                .transpose()?
                .unwrap_or(rows)),
        }
    }
}
