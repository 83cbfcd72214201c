//! DataFusion, set up for topics: from a query to its logical plan.
//!
//! Invariants: identifiers are case-sensitive, like topic names and JSON keys. A plan is read-only. Nothing is spilled to disk.
use crate::dialect;
use crate::query::{Query, Star};
use anyhow::{Result, bail};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, SchemaError, TableReference};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::OptimizerRule;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;

use std::sync::Arc;

pub(crate) struct Planner {
    pub(crate) context: SessionContext,
    is_continuous: bool,
    is_legacy: bool,
}

impl Planner {
    /// A continuous query provides its own optimizer rules. `is_legacy` selects the dialect of version 1 jobs.
    pub(crate) fn new(
        rules: Option<Vec<Arc<dyn OptimizerRule + Send + Sync>>>,
        is_legacy: bool,
    ) -> Result<Planner> {
        let is_continuous = rules.is_some();
        let mut config = SessionConfig::new().with_target_partitions(1);
        config.options_mut().sql_parser.enable_ident_normalization = false;
        config.options_mut().sql_parser.map_string_types_to_utf8view = false;
        if !is_legacy {
            config.options_mut().set("datafusion.execution.time_zone", rows::UTC)?;
        }
        let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(no_disk).build_arc()?;
        let mut state =
            SessionStateBuilder::new_with_default_features().with_config(config).with_runtime_env(runtime);
        if let Some(rules) = rules {
            state = state.with_optimizer_rules(rules);
        }
        let context = SessionContext::new_with_state(dialect::install(state, is_legacy).build());
        Ok(Planner { context, is_continuous, is_legacy })
    }

    /// The names of the topics, streams and tables in a query.
    pub(crate) fn names(&self, query: &Query) -> Result<Vec<String>> {
        let mut functions = Vec::new();
        let _all = ast::Visit::visit(&query.tree, &mut TableFunctions(&mut functions));
        let mut names = Vec::new();
        for reference in self.context.state().resolve_table_references(&statement(query.tree.clone()))? {
            match reference {
                TableReference::Bare { table } if functions.iter().any(|it| **it == *table) => {}
                TableReference::Bare { table } => names.push(table.to_string()),
                other => bail!("put a name with . into double quotes: \"{other}\""),
            }
        }
        Ok(names)
    }

    pub(crate) fn register(&self, name: &str, provider: Arc<dyn TableProvider>) -> Result<()> {
        self.context.deregister_table(TableReference::bare(name))?;
        Ok(self.context.register_table(TableReference::bare(name), provider).map(drop)?)
    }

    /// The plan of a query whose names are registered, not yet optimized.
    pub(crate) async fn plan(&self, query: &Query) -> Result<LogicalPlan> {
        let mut tree = query.tree.clone();
        if !self.is_legacy {
            dialect::syntax::rewrite(&mut tree)?;
        }
        let plan = self.context.state().statement_to_plan(statement(tree)).await?;
        SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false)
            .verify_plan(&plan)?;
        let plan = dialect::sessions::plan(plan, &query.session_keys, !self.is_continuous)?;
        // unnest of an inferred object would show its hidden field.
        let plan = without(plan, |name| name.ends_with(rows::ORIGINAL))?;
        Ok(if self.is_legacy { plan } else { dialect::ties::break_ties(plan)? })
    }
}

fn statement(tree: Box<ast::Query>) -> Statement {
    Statement::Statement(Box::new(ast::Statement::Query(tree)))
}

/// Collects the names of table functions in FROM, such as `generate_series`.
struct TableFunctions<'a>(&'a mut Vec<String>);

impl ast::Visitor for TableFunctions<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> std::ops::ControlFlow<()> {
        if let ast::TableFactor::Table { name, args: Some(_), .. } = factor {
            self.0.push(name.to_string());
        }
        std::ops::ControlFlow::Continue(())
    }
}

/// A plan without the columns that have some names.
pub(crate) fn without(plan: LogicalPlan, is_left_out: impl Fn(&str) -> bool) -> Result<LogicalPlan> {
    let kept: Vec<Column> = plan.schema().columns().into_iter().filter(|it| !is_left_out(&it.name)).collect();
    if kept.is_empty() || kept.len() == plan.schema().fields().len() {
        return Ok(plan);
    }
    Ok(LogicalPlanBuilder::from(plan).project(kept.into_iter().map(Expr::Column))?.build()?)
}

/// Adapts a plan for display: `*` omits the headers, and the whole value if that has fields.
pub(crate) fn human_readable(plan: LogicalPlan, query: &Query) -> Result<LogicalPlan> {
    let has_fields = plan
        .schema()
        .fields()
        .iter()
        .any(|it| !rows::OF_RECORD.contains(&&**it.name()) && it.name() != rows::REST);
    let has_star = query.star() != Star::Absent;
    without(plan, |name| has_star && (name == rows::HEADERS || (name == rows::VALUE && has_fields)))
}

/// Formats a DataFusion error, with advice.
pub(crate) fn explained(error: &DataFusionError) -> String {
    let error = error.find_root();
    if let DataFusionError::SchemaError(error, _) = error
        && let SchemaError::FieldNotFound { field, valid_fields } = &**error
    {
        let valid_fields = valid_fields.iter().filter(|it| !it.name.starts_with('$')).cloned().collect();
        let error = SchemaError::FieldNotFound { field: field.clone(), valid_fields };
        let advice = "Columns are inferred from the newest records unless CREATE STREAM declares them";
        return crate::output::with_warnings(&format!("{error} {advice}"));
    }
    let message = error.message().replace("LargeBinary", "JSON");
    let is_about_data = matches!(error, DataFusionError::Execution(_) | DataFusionError::ArrowError(..));
    // DataFusion appends the debug output of syntax trees and plans, whose first word names the construct.
    let has_dump = [" { ", "TableScan:", "$coerce"].iter().any(|it| message.contains(it));
    match message.split(['{', '(', '[', '\n']).next().filter(|_| has_dump && !is_about_data) {
        Some(start) => {
            let start = start
                .replace("ast node in sqltorel:", "syntax:")
                .replace("ast node", "syntax:")
                .replace("\"$coerce\"", "");
            format!("{}; rewrite the query, or use Flink", start.trim_end_matches([' ', ':']))
        }
        None => message,
    }
}
