//! The logical plan of a continuous query.
use super::{rewritable, unsupported};
use crate::catalog::Catalog;
use crate::compaction;
use crate::inference::{self, Tables};
use crate::planner::Planner;
use crate::query::Query;
use crate::table::Table;
use anyhow::Result;
use datafusion::catalog::TableProvider;
use datafusion::common::DFSchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// What the output of a query can take from the input without decoding it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Copies {
    /// Every column has to have its type, because the output has a schema.
    Nothing,
    /// The fields that it only selects.
    Fields,
    /// The whole value of a record.
    Records,
}

/// A planned query, from which flows are made.
pub(crate) struct Blueprint {
    pub(super) plan: LogicalPlan,
    /// The output columns with their inferred types. In the plan, those that are only copied are JSON.
    pub(crate) schema: DFSchemaRef,
    pub(super) query: Query,
    pub(super) tables: Tables,
    pub(super) state: SessionState,
    /// Whether it belongs to a version 1 job.
    pub(super) is_legacy: bool,
}

impl Blueprint {
    /// `shape` selects the output columns. `tables` takes precedence over the catalog, and afterwards holds exactly the query's tables.
    pub(crate) async fn new(
        query: &Query,
        shape: impl Fn(LogicalPlan) -> Result<LogicalPlan>,
        tables: &mut Tables,
        is_legacy: bool,
        copies: Copies,
        catalog: &mut Catalog,
    ) -> Result<Blueprint> {
        // The other rules would produce operators that a flow does not have.
        let mut rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = vec![
            Arc::new(SimplifyExpressions::new()),
            Arc::new(ExtractEquijoinPredicate::new()),
            Arc::new(OptimizeProjections::new()),
        ];
        if !is_legacy {
            rules.insert(1, Arc::new(PushDownWhere));
            rules.insert(1, Arc::new(DecorrelatePredicateSubquery::new()));
        }
        let (planner, mut known) = (Planner::new(Some(rules), is_legacy)?, std::mem::take(tables));
        for name in planner.names(query)? {
            let table = match known.remove(&name) {
                Some(table) => table,
                None => catalog.table(&name).await?,
            };
            tables.insert(name, table);
        }
        let empty = |_: &str, table: Table| {
            Arc::new(EmptyTable::new(table.layout.schema().into())) as Arc<dyn TableProvider>
        };
        let (typed, state) =
            (shape(inference::plan(&planner, query, tables, empty).await?)?, planner.context.state());
        check_expressions(&typed)?;
        compaction::check_joins(&typed, catalog).await?;
        let (mut plan, mut relaxed) = (state.optimize(&typed)?, tables.clone());
        let schema = plan.schema().clone();
        if copies != Copies::Nothing {
            relaxed.values_mut().for_each(|table| inference::relax(table, query));
        }
        // A value that is only copied need not be UTF-8. Stored state would contain it as text.
        if copies == Copies::Records
            && query.mentions(rows::VALUE) == 0
            && !query.has_keyword(&["DISTINCT", "OVER"])
        {
            let texts = relaxed.values_mut().filter(|it| it.layout.format == rows::Format::Text);
            texts.for_each(|it| it.layout.format = rows::Format::Bytes);
        }
        if relaxed != *tables {
            plan = state.optimize(&shape(inference::plan(&planner, query, &mut relaxed, empty).await?)?)?;
        }
        relaxed.values_mut().for_each(|table| *table = inference::with_rest(table, query));
        Ok(Blueprint { plan, schema, query: query.clone(), tables: relaxed, state, is_legacy })
    }
}

/// Refuses expressions whose values do not follow from their row alone.
fn check_expressions(plan: &LogicalPlan) -> Result<()> {
    let mut found = None;
    let mut check = |part: &Expr| {
        match part {
            Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => {
                found = Some(unsupported(format!("{}(), which is not deterministic", call.name())));
            }
            Expr::Exists(it) if it.negated => {}
            Expr::InSubquery(_) | Expr::Exists(_) => {
                let advice = "write a JOIN or NOT EXISTS; with two streams, either needs a time bound";
                found = Some(rewritable("EXISTS or IN with a subquery", advice));
            }
            Expr::ScalarSubquery(_) | Expr::SetComparison(_) => {
                found = Some(unsupported("a subquery outside FROM"))
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut check)))?;
    found.map_or(Ok(()), Err)
}

/// Moves conditions toward the scans, but not below an aggregation, where HAVING would affect the watermark and split sessions.
#[derive(Debug)]
struct PushDownWhere;

impl OptimizerRule for PushDownWhere {
    fn name(&self) -> &str {
        "push_down_where"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> datafusion::common::Result<Transformed<LogicalPlan>> {
        let mut input = &plan;
        while let LogicalPlan::Filter(filter) = input {
            input = &filter.input;
        }
        if matches!(input, LogicalPlan::Aggregate(_)) {
            Ok(Transformed::no(plan))
        } else {
            PushDownFilter::new().rewrite(plan, config)
        }
    }
}
