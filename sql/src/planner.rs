//! DataFusion, set up for topics: from a query to its logical plan.
//!
//! Invariants: names are taken as they are written, as those of topics and of JSON are; a plan only reads; nothing is spilled to a disk.
use crate::query::{Query, Star};
use anyhow::{Result, bail};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, SchemaError, TableReference};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, Volatility, create_udf,
};
use datafusion::optimizer::OptimizerRule;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use rows::Layout;
use std::sync::Arc;

pub(crate) struct Planner {
    pub(crate) context: SessionContext,
}

impl Planner {
    /// With DataFusion's own rules of optimizing, or with these alone.
    pub(crate) fn new(rules: Option<Vec<Arc<dyn OptimizerRule + Send + Sync>>>) -> Result<Planner> {
        let mut config = SessionConfig::new().with_target_partitions(1);
        config.options_mut().sql_parser.enable_ident_normalization = false;
        config.options_mut().sql_parser.map_string_types_to_utf8view = false;
        let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(no_disk).build_arc()?;
        let mut state =
            SessionStateBuilder::new_with_default_features().with_config(config).with_runtime_env(runtime);
        if let Some(rules) = rules {
            state = state.with_optimizer_rules(rules);
        }
        let context = SessionContext::new_with_state(state.build());
        let arguments = vec![Layout::headers_type(), DataType::Utf8];
        context.register_udf(create_udf(
            "header",
            arguments,
            DataType::Utf8,
            Volatility::Immutable,
            Arc::new(header),
        ));
        Ok(Planner { context })
    }

    /// The names of the topics, streams and tables in a query.
    pub(crate) fn names(&self, query: &Query) -> Result<Vec<String>> {
        let mut functions = Vec::new();
        let _all = ast::Visit::visit(&query.tree, &mut TableFunctions(&mut functions));
        let mut names = Vec::new();
        for reference in self.context.state().resolve_table_references(&statement(query))? {
            match reference {
                TableReference::Bare { table } if functions.iter().any(|it| **it == *table) => {}
                TableReference::Bare { table } => names.push(table.to_string()),
                other => bail!("put a name with . into double quotes: \"{other}\""),
            }
        }
        Ok(names)
    }

    pub(crate) fn register(&self, name: &str, provider: Arc<dyn TableProvider>) -> Result<()> {
        Ok(self.context.register_table(TableReference::bare(name), provider).map(drop)?)
    }

    /// The plan of a query whose names are registered, not yet optimized.
    pub(crate) async fn plan(&self, query: &Query) -> Result<LogicalPlan> {
        let plan = self.context.state().statement_to_plan(statement(query)).await?;
        SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false)
            .verify_plan(&plan)?;
        Ok(plan)
    }
}

fn statement(query: &Query) -> Statement {
    Statement::Statement(Box::new(ast::Statement::Query(query.tree.clone())))
}

/// Collects the names in FROM that are called, such as `generate_series`.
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

/// A plan as people see it: `*` leaves out the headers, and the whole value where that has fields.
pub(crate) fn for_people(plan: LogicalPlan, query: &Query) -> Result<LogicalPlan> {
    let has_fields = plan.schema().fields().iter().any(|it| !rows::OF_RECORD.contains(&&**it.name()));
    let has_star = query.star() != Star::Absent;
    without(plan, |name| has_star && (name == rows::HEADERS || (name == rows::VALUE && has_fields)))
}

/// An error of DataFusion's, with what can be done about it.
pub(crate) fn explained(error: &DataFusionError) -> String {
    match error.find_root() {
        DataFusionError::SchemaError(error, _) if matches!(**error, SchemaError::FieldNotFound { .. }) => {
            format!("{error} Columns are inferred from the newest records unless CREATE STREAM declares them")
        }
        error => error.message().into_owned(),
    }
}

/// `header(_headers, name)`: the text of the last header of that name.
fn header(arguments: &[ColumnarValue]) -> Result<ColumnarValue, DataFusionError> {
    let arguments = ColumnarValue::values_to_arrays(arguments)?;
    let (lists, wanted) = (arguments[0].as_list::<i32>(), arguments[1].as_string::<i32>());
    let (parts, bounds) = (lists.values().as_struct(), lists.value_offsets());
    let (names, texts) = (parts.column(0).as_string::<i32>(), parts.column(1).as_string::<i32>());
    let found = wanted.iter().enumerate().map(|(row, name)| {
        let at =
            (bounds[row] as usize..bounds[row + 1] as usize).rfind(|at| Some(names.value(*at)) == name)?;
        (lists.is_valid(row) && texts.is_valid(at)).then(|| texts.value(at))
    });
    Ok(ColumnarValue::Array(Arc::new(found.collect::<StringArray>()) as ArrayRef))
}
