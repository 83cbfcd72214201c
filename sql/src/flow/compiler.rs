//! Compiles a logical plan to an operator tree. `grouping`, `ordering`, `moving`, `ranking`, `joining` and `union` add the stateful
//! operators.
//!
//! Invariant: a construct that a flow cannot execute is refused by name.
use super::node::{Node, Operator, Scan, Source, Stateful, TableOperator};
use super::ordering::Ordering;
use super::steps::{Expression, Step};
use super::{Blueprint, Settings, rewritable, unsupported};
use crate::dialect::time;
use crate::query::Emit;
use crate::table::Keeps;
use anyhow::{Result, ensure};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable as _, LogicalPlan, Projection, TableScan};
use datafusion::physical_expr::utils::collect_columns;
use rows::state::{Window, is_storable};
use rows::{Decoder, Kind};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// What is known about the values of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lineage {
    Unknown,
    /// The key of the row's origin.
    Key,
    /// A time that is never below the watermark plus this offset.
    Time(i64),
    /// The sort key by which the rows were held until the watermark passed them.
    SortKey,
    /// A bound of a window that ends `rest_ms` later. No row follows once the watermark plus the offset has reached that end.
    Window {
        rest_ms: i64,
        offset_ms: i64,
    },
    /// A bound of a row's own session, which has yet to be merged with others.
    Session {
        gap_ms: i64,
        is_end: bool,
        offset_ms: i64,
    },
}

impl Lineage {
    /// The offset of a column as [`Lineage::Time`].
    pub(super) fn time_offset(self) -> Option<i64> {
        match self {
            Lineage::Time(offset_ms) => Some(offset_ms),
            Lineage::Window { rest_ms, offset_ms } => Some(offset_ms + 1 - rest_ms),
            _ => None,
        }
    }
}

/// A compiled part of a plan.
pub(super) struct Branch {
    pub(super) node: Node,
    pub(super) lineage: Vec<Lineage>,
    /// The scan from which its rows come without being buffered.
    pub(super) scan: Option<usize>,
}

/// The properties of a compiled query.
#[derive(Default)]
pub(crate) struct Properties {
    /// The input types of the stateful operators, which determine the format of their state. Empty for a stateless query.
    pub(crate) state_types: Vec<String>,
    /// Whether output rows replace earlier ones with the same key.
    pub(crate) is_updating: bool,
    /// Whether an operator gives its rows the key of their group.
    pub(crate) has_group_keys: bool,
    /// Whether the output column `_key` is the key that the rows have anyway.
    pub(crate) selects_own_key: bool,
    /// Whether an output row can depend on several records, so that a tombstone cannot be passed on.
    pub(crate) combines_records: bool,
    /// Whether it deduplicates, or has `lag` or moving aggregates of a stream, so that it remembers keys for `state_ttl`.
    pub(crate) remembers_keys: bool,
    /// The scans of tables whose changes an operator follows.
    pub(crate) table_scans: BTreeSet<usize>,
    /// Whether it has windows or a join of streams.
    pub(super) has_windows: bool,
    /// Whether it unnests arrays.
    pub(crate) unnests: bool,
    /// The scans that advance the watermark.
    pub(super) timed_scans: BTreeSet<usize>,
    /// For a scan in a union of streams, the ID under which that union advances the watermark.
    pub(super) united_scans: BTreeMap<usize, usize>,
}

pub(super) struct Compiler<'a> {
    pub(super) blueprint: &'a Blueprint,
    pub(super) settings: &'a Settings,
    pub(super) properties: Properties,
    /// The upper bounds that the enclosing filters put on columns, by name.
    pub(super) limits: HashMap<String, i64>,
    /// Whether the current part is the result of a table.
    pub(super) takes_updates: bool,
    /// Whether the consumer of the current part can process updates.
    pub(super) may_update: bool,
    pub(super) ordering: Ordering,
    pub(super) scan_count: usize,
}

/// Uses the first way of ordering rows that the other operators of the query can work with.
pub(super) fn compile(blueprint: &Blueprint, settings: &Settings) -> Result<(Node, Properties)> {
    let mut preferred = [Ordering::SortKey, Ordering::EventTime].into_iter().filter(|_| settings.reorders);
    let compiled = preferred.find_map(|ordering| compile_with(blueprint, settings, ordering).ok());
    compiled.map_or_else(|| compile_with(blueprint, settings, Ordering::Arrival), Ok)
}

fn compile_with(
    blueprint: &Blueprint,
    settings: &Settings,
    ordering: Ordering,
) -> Result<(Node, Properties)> {
    let (properties, limits) = Default::default();
    let mut compiler = Compiler {
        blueprint,
        settings,
        properties,
        limits,
        takes_updates: settings.takes_updates,
        may_update: settings.takes_updates,
        ordering,
        scan_count: 0,
    };
    let mut root = compiler.branch(&blueprint.plan)?;
    let is_unfollowed =
        |it: &Scan| it.table.keeps == Keeps::Table && !compiler.properties.table_scans.contains(&it.id);
    if let Some(scan) = root.node.stages().into_iter().filter_map(|it| it.0).find(|it| is_unfollowed(it)) {
        return Err(unsupported(format!(
            "reading the table on {}, except in an aggregation, a JOIN or a UNION ALL",
            scan.table.topic
        )));
    }
    let key = blueprint.plan.schema().as_arrow().index_of(rows::KEY);
    let selects_own_key = key.is_ok_and(|index| root.lineage[index] == Lineage::Key);
    let properties = Properties { is_updating: root.is_updating(), selects_own_key, ..compiler.properties };
    ensure!(
        blueprint.query.emit != Emit::Final || !(properties.is_updating || properties.timed_scans.is_empty()),
        "EMIT FINAL needs FROM TUMBLE(...), HOP(...) or SESSION(...), and GROUP BY window_start"
    );
    Ok((root.node, properties))
}

pub(super) fn columns(schema: &DFSchema) -> Vec<Expr> {
    schema.columns().into_iter().map(Expr::Column).collect()
}

pub(super) fn types(schema: &DFSchema) -> Vec<DataType> {
    schema.fields().iter().map(|it| it.data_type().clone()).collect()
}

/// Removes the conversions that leave a time unchanged.
pub(super) fn plain_time<'a>(expr: &'a Expr, schema: &DFSchema) -> &'a Expr {
    use datafusion::arrow::datatypes::TimeUnit::Second;
    let is_time = |it: &Expr| matches!(it.get_type(schema), Ok(DataType::Timestamp(unit, zone)) if unit != Second && zone.as_deref().is_none_or(|it| it == rows::UTC));
    match expr {
        Expr::Cast(it) if is_time(expr) && is_time(&it.expr) => plain_time(&it.expr, schema),
        Expr::ScalarFunction(it) if it.name() == time::MILLIS => plain_time(&it.args[0], schema),
        _ => expr,
    }
}

impl Branch {
    /// Whether its rows come from a table, through stateless steps only.
    pub(super) fn is_table(&self) -> bool {
        matches!(&self.node.source, Source::Scan(it) if it.table.keeps == Keeps::Table)
    }

    pub(super) fn is_updating(&self) -> bool {
        matches!(&self.node.source, Source::Stateful(it) if it.is_updating)
    }

    /// Whether its rows can be replaced and deleted.
    pub(super) fn has_changes(&self) -> bool {
        self.is_table() || self.is_updating()
    }

    /// Refuses an updating result.
    pub(super) fn appending(self) -> Result<Branch> {
        ensure!(
            !self.is_updating(),
            rewritable(
                "this use of a result whose rows are updated",
                "aggregate it, join it with a table, or store it with CREATE TABLE and join a stream with that table"
            )
        );
        Ok(self)
    }

    /// The offset of the watermark of an expression in milliseconds, if it is an event time of the rows already.
    pub(super) fn time_offset(&self, time: &Expr, schema: &DFSchema) -> Option<i64> {
        // A column that holds times as numbers or text is converted in the same way wherever it is used as a time.
        let mut columns = time.column_refs().into_iter().map(|it| Expr::Column(it.clone()));
        let converted = columns.find(|it| time::millis(it.clone(), schema).is_ok_and(|it| it == *time));
        self.lineage_of(converted.as_ref().unwrap_or(plain_time(time, schema)), schema).time_offset()
    }

    pub(super) fn lineage_of(&self, expr: &Expr, schema: &DFSchema) -> Lineage {
        match expr {
            Expr::Alias(it) => self.lineage_of(&it.expr, schema),
            Expr::Column(it) => {
                schema.maybe_index_of_column(it).map_or(Lineage::Unknown, |index| self.lineage[index])
            }
            _ => Lineage::Unknown,
        }
    }
}

impl Compiler<'_> {
    pub(super) fn expression(&self, expr: &Expr, schema: &DFSchema) -> Result<Expression> {
        let physical = self.blueprint.state.create_physical_expr(expr.clone(), schema)?;
        let inputs = collect_columns(&physical).iter().map(|it| it.index()).collect();
        Ok(Expression { data_type: physical.data_type(schema.as_arrow())?, physical, inputs })
    }

    /// Compiles expressions whose values an operator stores.
    pub(super) fn stored(&self, exprs: &[Expr], schema: &DFSchema) -> Result<Vec<Expression>> {
        let compile = |expr| match self.expression(expr, schema)? {
            it if is_storable(&it.data_type) => Ok(it),
            it => Err(unsupported(format!("state of the type {}", it.data_type))),
        };
        exprs.iter().map(compile).collect()
    }

    pub(super) fn filters(&self, condition: Option<&Expr>, schema: &DFSchema) -> Result<Vec<Step>> {
        condition
            .into_iter()
            .flat_map(split_conjunction)
            .map(|it| self.expression(it, schema).map(Step::Filter))
            .collect()
    }

    pub(super) fn branch(&mut self, plan: &LogicalPlan) -> Result<Branch> {
        let construct = match plan {
            LogicalPlan::TableScan(it) => return self.scan(it),
            LogicalPlan::SubqueryAlias(it) => return self.branch(&it.input),
            LogicalPlan::Projection(it) => return self.projection(it),
            LogicalPlan::Aggregate(it) => return self.aggregate(it),
            LogicalPlan::Join(it) => return self.join(it),
            LogicalPlan::Window(it) if it.window_expr.iter().all(super::ordering::is_lag) => {
                return self.lag(it);
            }
            LogicalPlan::Window(it) if it.window_expr.iter().all(super::moving::is_moving) => {
                return self.moving(it);
            }
            LogicalPlan::Window(it) => return self.rank(it),
            LogicalPlan::Union(it) => return self.union(it),
            LogicalPlan::Distinct(Distinct::All(input)) => return self.distinct(input),
            LogicalPlan::Filter(it) => {
                self.limits
                    .extend(split_conjunction(&it.predicate).into_iter().filter_map(super::ranking::limit));
                let mut branch = self.branch(&it.input)?;
                branch.node.steps.extend(self.filters(Some(&it.predicate), it.input.schema())?);
                return Ok(branch);
            }
            LogicalPlan::Unnest(it) => {
                let (inputs, arrays) = (types(it.input.schema()), &it.list_type_columns);
                let is_flat = arrays
                    .iter()
                    .all(|(index, it)| it.depth == 1 && matches!(inputs[*index], DataType::List(_)));
                if is_flat && it.struct_type_columns.is_empty() && it.schema.fields().len() == inputs.len() {
                    let mut branch = self.input(&it.input)?;
                    branch
                        .node
                        .steps
                        .push(Step::Unnest(arrays.iter().map(|it| it.0).collect(), it.options.clone()));
                    self.properties.unnests = true;
                    return Ok(branch);
                }
                "unnest of a struct or of several array levels at once"
            }
            LogicalPlan::Sort(_) => "ORDER BY",
            LogicalPlan::Limit(_) => "LIMIT",
            LogicalPlan::Distinct(_) => "DISTINCT ON (row_number() can deduplicate)",

            LogicalPlan::RecursiveQuery(_) => "WITH RECURSIVE",
            LogicalPlan::EmptyRelation(_) | LogicalPlan::Values(_) => "a source that is not a topic",
            _ => "a lateral or ASOF join",
        };
        Err(unsupported(construct))
    }

    /// Compiles the input of an operator, which must not be an updating result.
    pub(super) fn input(&mut self, plan: &LogicalPlan) -> Result<Branch> {
        let outer = std::mem::replace(&mut self.may_update, false);
        let branch = self.any_input(plan)?;
        self.may_update = outer;
        branch.appending()
    }

    /// Compiles the input of an operator that can also follow changes.
    pub(super) fn any_input(&mut self, plan: &LogicalPlan) -> Result<Branch> {
        let outer = std::mem::replace(&mut self.takes_updates, false);
        let branch = self.branch(plan)?;
        self.takes_updates = outer;
        Ok(branch)
    }

    fn scan(&mut self, scan: &TableScan) -> Result<Branch> {
        let name = scan.table_name.table();
        let table = self
            .blueprint
            .tables
            .get(name)
            .ok_or_else(|| unsupported(format!("{name}, which is not a topic")))?
            .clone();
        let columns =
            scan.projection.clone().unwrap_or_else(|| (0..table.layout.schema().fields().len()).collect());
        let (id, decoder) = (self.scan_count, Decoder::new(&table.layout, &columns)?.with_origins());
        self.scan_count += 1;
        let lineage = decoder
            .schema()
            .fields()
            .iter()
            .map(|it| if it.name() == rows::KEY { Lineage::Key } else { Lineage::Unknown })
            .collect();
        let source = Source::Scan(Scan { id, table, decoder, pending: Vec::new(), records: None }.into());
        Ok(Branch { node: Node { source, steps: Vec::new(), timed_scan: None }, lineage, scan: Some(id) })
    }

    fn projection(&mut self, projection: &Projection) -> Result<Branch> {
        let (mut branch, schema, mut event_time) =
            (self.branch(&projection.input)?, projection.input.schema(), None);
        let mut trace = || {
            projection
                .expr
                .iter()
                .map(|it| self.trace(it, &mut branch, schema, &mut event_time))
                .collect::<Result<Vec<_>>>()
        };
        // The first call may find a new event time, which invalidates the lineage of earlier windows.
        trace()?;
        branch.lineage = trace()?;
        branch.node.steps.push(Step::Project(
            projection.expr.iter().map(|it| self.expression(it, schema)).collect::<Result<_>>()?,
        ));
        Ok(branch)
    }

    /// The lineage of an expression. `known` is the event time of the projection, with its offset.
    fn trace(
        &self,
        expr: &Expr,
        branch: &mut Branch,
        schema: &DFSchema,
        known: &mut Option<(Expr, i64)>,
    ) -> Result<Lineage> {
        let (name, arguments) = match expr {
            Expr::Alias(it) => return self.trace(&it.expr, branch, schema, known),
            Expr::ScalarFunction(it) => (it.name(), &it.args[..]),
            _ => return Ok(branch.lineage_of(expr, schema)),
        };
        Ok(match (name, arguments) {
            (time::END, [start, _]) => match self.trace(start, branch, schema, known)? {
                Lineage::Window { offset_ms, .. } => Lineage::Window { rest_ms: 0, offset_ms },
                Lineage::Session { gap_ms, offset_ms, .. } => {
                    Lineage::Session { gap_ms, is_end: true, offset_ms }
                }
                _ => Lineage::Unknown,
            },
            (
                time::TUMBLE | time::HOP | time::SESSION,
                [time, Expr::Literal(ScalarValue::Int64(Some(length)), _), ..],
            ) => {
                let offset_ms = match known {
                    Some((other, offset_ms)) if other == time => *offset_ms,
                    Some(_) => return Err(unsupported("windows on two different times of one stream")),
                    None => known.insert((time.clone(), self.event_time(time, branch, schema)?)).1,
                };
                match name {
                    time::SESSION => Lineage::Session { gap_ms: *length, is_end: false, offset_ms },
                    _ => Lineage::Window { rest_ms: *length, offset_ms },
                }
            }
            _ => Lineage::Unknown,
        })
    }

    /// Makes an expression in milliseconds the event time of a branch, and returns the offset of its watermark.
    pub(super) fn event_time(&self, time: &Expr, branch: &mut Branch, schema: &DFSchema) -> Result<i64> {
        if let Some(offset_ms) = branch.time_offset(time, schema) {
            return Ok(offset_ms);
        }
        // The windows of an updating result never close.
        if branch.is_updating() {
            return Ok(0);
        }
        ensure!(
            branch.scan.is_some(),
            unsupported(format!(
                "the event time {} after a join or aggregation on another time",
                time.schema_name()
            ))
        );
        branch.lineage.iter_mut().filter(|it| **it != Lineage::Key).for_each(|it| *it = Lineage::Unknown);
        branch.node.steps.push(Step::Time(self.expression(time, schema)?));
        Ok(0)
    }

    /// The window among some keys, and the offset of its watermark.
    pub(super) fn window(&self, keys: &[Lineage]) -> Option<(Window, i64)> {
        let is_final = self.blueprint.query.emit == Emit::Final;
        keys.iter().enumerate().find_map(|(key, it)| match *it {
            Lineage::Window { rest_ms, offset_ms } => Some((Window { key, rest_ms, is_final }, offset_ms)),
            _ => None,
        })
    }

    /// Adds a stateful operator. Each input comes with the columns that the operator takes. `offset_ms` is set if it uses the watermark.
    pub(super) fn stateful(
        &mut self,
        operator: Operator,
        inputs: Vec<(Branch, Vec<Expression>)>,
        offset_ms: Option<i64>,
        is_updating: bool,
    ) -> Node {
        let kinds: Vec<_> =
            inputs.iter().flat_map(|it| &it.1).map(|it| Kind::of(&it.data_type).to_string()).collect();
        let prefix = if self.blueprint.is_legacy {
            String::new()
        } else {
            format!("{}:", self.properties.state_types.len())
        };
        let mode = match operator {
            Operator::Deduplicate(_) => "first ",
            Operator::Table(TableOperator::Groups(_)) => "table ",
            Operator::Table(TableOperator::Join(..)) => "table join ",
            Operator::Table(TableOperator::Moving(_)) => "table moving ",
            Operator::Table(TableOperator::Union(_)) => "table union ",
            Operator::Moving(_) => "moving ",
            Operator::Union => "union ",
            Operator::Reorder(_) => "held ",
            Operator::Lag(_) => "lag ",
            Operator::Groups(_) | Operator::Sessions(_) | Operator::TopN(_) | Operator::Join(..) => "",
        };
        self.properties.has_windows |= offset_ms.is_some() && !matches!(operator, Operator::Reorder(_));
        self.properties.state_types.push(format!("{prefix} {mode}{}", kinds.join(", ")));
        let follows_changes = matches!(operator, Operator::Table(_));
        self.properties.has_group_keys |= follows_changes;
        self.properties.combines_records |= follows_changes;
        let connect = |(Branch { mut node, scan, .. }, columns)| {
            self.properties
                .table_scans
                .extend(scan.filter(|_| follows_changes && matches!(node.source, Source::Scan(_))));
            node.steps.push(Step::Project(columns));
            node.timed_scan = scan.filter(|_| offset_ms.is_some());
            self.properties.timed_scans.extend(node.timed_scan);
            node
        };
        let inputs = inputs.into_iter().map(connect).collect();
        let stateful = Stateful { prefix, operator, inputs, offset_ms: offset_ms.unwrap_or(0), is_updating };
        Node { source: Source::Stateful(stateful.into()), steps: Vec::new(), timed_scan: None }
    }
}
