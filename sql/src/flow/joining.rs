//! Compiles joins: of a stream with a table, of two tables, and of two streams within a time bound.
use super::compiler::{Branch, Compiler, Lineage, columns, plain_time, types};
use super::lookup::Lookup;
use super::node::{Node, Operator, Source, TableOperator};
use super::steps::Step;
use super::{OnError, rewritable, unsupported};
use crate::compaction::TombstoneRetention;
use crate::dialect::time;
use crate::table::Keeps;
use anyhow::{Result, ensure};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, NullEquality, ScalarValue};
use datafusion::logical_expr::Operator::{Eq, Gt, GtEq, Lt, LtEq, Minus, Plus};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, Filter, Join, JoinType, LogicalPlan, Projection, col, lit,
};
use rows::state::{Index, JoinBuffer, JoinSide, TableJoin};
use std::sync::Arc;

/// The condition `time <= limit + shift_ms`, where `time` is from one side and `limit` from the other.
#[derive(Clone)]
struct Bound<'a> {
    time: &'a Expr,
    limit: &'a Expr,
    shift_ms: i64,
}

/// Splits `time + interval` into the time and milliseconds.
fn shifted<'a>(expr: &'a Expr, schema: &DFSchema) -> (&'a Expr, i64) {
    let expr = plain_time(expr, schema);
    if let Expr::BinaryExpr(it) = expr
        && let (Plus | Minus, Some(ScalarValue::IntervalMonthDayNano(Some(span)))) =
            (it.op, it.right.as_literal())
        && span.months == 0
        && span.days.unsigned_abs() < 100_000
        && span.nanoseconds % 1_000_000 == 0
    {
        let ((time, inner), ms) =
            (shifted(&it.left, schema), i64::from(span.days) * 86_400_000 + span.nanoseconds / 1_000_000);
        return (time, if it.op == Plus { inner + ms } else { inner - ms });
    }
    (expr, 0)
}

/// For each side, a condition of the join that bounds its time from above.
fn bounds(join: &Join) -> Option<[Bound<'_>; 2]> {
    let mut ordered: Vec<(&Expr, &Expr)> =
        join.on.iter().flat_map(|(left, right)| [(left, right), (right, left)]).collect();
    for condition in join.filter.iter().flat_map(split_conjunction) {
        let Expr::BinaryExpr(it) = condition else { continue };
        ordered.extend(matches!(it.op, Eq | Lt | LtEq).then_some((&*it.left, &*it.right)));
        ordered.extend(matches!(it.op, Eq | Gt | GtEq).then_some((&*it.right, &*it.left)));
    }
    let is_time_of = |expr: &Expr, schema: &DFSchema| {
        let is_own = expr.any_column_refs() && expr.column_refs().iter().all(|it| schema.has_column(it));
        is_own && matches!(expr.get_type(schema), Ok(DataType::Timestamp(..)))
    };
    let of_side = |own: &DFSchema, other: &DFSchema| -> Vec<Bound<'_>> {
        let found = ordered.iter().filter(|(low, high)| is_time_of(low, own) && is_time_of(high, other));
        let parts = found.map(|(low, high)| (shifted(low, own), shifted(high, other)));
        parts
            .map(|((time, low_ms), (limit, high_ms))| Bound { time, limit, shift_ms: high_ms - low_ms })
            .collect()
    };
    let (lefts, rights) =
        (of_side(join.left.schema(), join.right.schema()), of_side(join.right.schema(), join.left.schema()));
    let pairs = lefts.iter().flat_map(|left| rights.iter().map(|right| [left.clone(), right.clone()]));
    pairs.min_by_key(|[left, right]| {
        usize::from(left.time != right.limit) + usize::from(right.time != left.limit)
    })
}

/// Rewrites the anti join of NOT EXISTS as a LEFT JOIN that keeps the rows without a match.
fn as_left_join(join: &Join) -> Result<LogicalPlan> {
    const MARKER: &str = "$matched";
    let marked = [columns(join.right.schema()), vec![lit(true).alias(MARKER)]].concat();
    let outer = Join::try_new(
        join.left.clone(),
        Arc::new(LogicalPlan::Projection(Projection::try_new(marked, join.right.clone())?)),
        join.on.clone(),
        join.filter.clone(),
        JoinType::Left,
        join.join_constraint,
        join.null_equality,
        false,
    )?;
    let unmatched =
        Filter::try_new(col(format!("\"{MARKER}\"")).is_null(), Arc::new(LogicalPlan::Join(outer)))?;
    let kept = Projection::try_new(columns(join.left.schema()), Arc::new(LogicalPlan::Filter(unmatched)))?;
    Ok(LogicalPlan::Projection(kept))
}

/// Which sides keep their rows without a match.
fn outer_sides(join: &Join) -> [bool; 2] {
    [JoinType::Left, JoinType::Right].map(|it| join.join_type == it || join.join_type == JoinType::Full)
}

impl Compiler<'_> {
    pub(super) fn join(&mut self, join: &Join) -> Result<Branch> {
        if join.join_type == JoinType::LeftAnti
            && join.null_equality == NullEquality::NullEqualsNothing
            && !join.null_aware
        {
            return self.branch(&as_left_join(join)?);
        }
        let is_plain =
            matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
        ensure!(is_plain, unsupported("INTERSECT, EXCEPT, or semi and anti joins"));
        ensure!(
            join.null_equality == NullEquality::NullEqualsNothing,
            unsupported("a join on IS NOT DISTINCT FROM")
        );
        let (left, right) = (self.any_input(&join.left)?, self.any_input(&join.right)?);
        let (left_keys, right_keys): (Vec<_>, Vec<_>) = join.on.iter().cloned().unzip();
        if left.has_changes() && right.has_changes() {
            return self.join_tables(join, [(left, left_keys), (right, right_keys)]);
        }
        let (mut left, right) = (left.appending()?, right.appending()?);
        ensure!(!left.is_table(), rewritable("a join with a table on the left", "put the stream first"));
        let (table, mut steps) = match right.node {
            Node { source: Source::Scan(scan), steps, .. } if scan.table.keeps == Keeps::Table => {
                (scan, steps)
            }
            node => {
                return self.join_streams(join, [(left, left_keys), (Branch { node, ..right }, right_keys)]);
            }
        };
        ensure!(
            matches!(join.join_type, JoinType::Inner | JoinType::Left),
            unsupported("RIGHT JOIN or FULL JOIN with a table")
        );
        let (schema, is_outer, on_error) =
            (join.right.schema(), join.join_type == JoinType::Left, self.settings.on_error);
        steps.push(Step::Project(self.stored(&[right_keys, columns(schema)].concat(), schema)?));
        let lookup = Lookup {
            // Znodes in other formats are expected.
            is_strict: on_error == OnError::Stop && table.table.topic != crate::catalog::ZNODES,
            retention: TombstoneRetention::new(Keeps::Table),
            read_at: 0,
            topic: table.table.topic,
            decoder: table.decoder,
            steps,
            keys: self.stored(&left_keys, join.left.schema())?,
            outer: is_outer
                .then(|| self.expression(&join.filter.clone().unwrap_or(lit(true)), &join.schema))
                .transpose()?,
            uses_nulls: on_error == OnError::Null || (self.blueprint.is_legacy && on_error != OnError::Stop),
            index: Index::new(types(schema)),
            progress: None,
        };
        left.node.steps.push(Step::Lookup(lookup.into()));
        left.node.steps.extend(self.filters(join.filter.as_ref().filter(|_| !is_outer), &join.schema)?);
        left.lineage.resize(join.schema.fields().len(), Lineage::Unknown);
        Ok(left)
    }

    fn join_tables(&mut self, join: &Join, branches: [(Branch, Vec<Expr>); 2]) -> Result<Branch> {
        let (schemas, is_outer) = ([join.left.schema(), join.right.schema()], outer_sides(join));
        let [(left, _), (right, right_keys)] = &branches;
        // Different bytes can be the same value of a typed key.
        let keeps_left_key = matches!(&right.node.source, Source::Scan(it) if it.table.layout.key.is_none())
            && right_keys.iter().any(|it| right.lineage_of(it, schemas[1]) == Lineage::Key)
            && !is_outer[1]
            && !self.properties.unnests;
        let is_kept = |it: &Lineage| keeps_left_key && *it == Lineage::Key;
        let mut lineage: Vec<_> =
            left.lineage.iter().map(|it| if is_kept(it) { *it } else { Lineage::Unknown }).collect();
        lineage.resize(join.schema.fields().len(), Lineage::Unknown);
        let mut inputs = Vec::new();
        for ((branch, keys), schema) in branches.into_iter().zip(schemas) {
            inputs.push((branch, self.stored(&[keys, columns(schema)].concat(), schema)?));
        }
        let state = TableJoin::new(join.on.len(), schemas.map(|it| types(it)), is_outer, keeps_left_key);
        let operator = TableOperator::Join(state.into(), self.filters(join.filter.as_ref(), &join.schema)?);
        Ok(Branch { node: self.stateful(Operator::Table(operator), inputs, None, true), lineage, scan: None })
    }

    fn join_streams(&mut self, join: &Join, branches: [(Branch, Vec<Expr>); 2]) -> Result<Branch> {
        let bounds = bounds(join).ok_or_else(|| {
            unsupported("a join of two streams without a bound on their timestamps, such as b._timestamp BETWEEN a._timestamp AND a._timestamp + INTERVAL '1 hour'")
        })?;
        let (schemas, mut inputs, mut offsets) =
            ([join.left.schema(), join.right.schema()], Vec::new(), [0; 2]);
        for (side, (mut branch, keys)) in branches.into_iter().enumerate() {
            let (schema, other) = (schemas[side], &bounds[1 - side]);
            let time = time::millis(bounds[side].time.clone(), schema)?;
            let limit = time::shift(time::millis(other.limit.clone(), schema)?, other.shift_ms);
            offsets[side] = self.event_time(&time, &mut branch, schema)?;
            inputs.push((branch, self.stored(&[vec![time, limit], keys, columns(schema)].concat(), schema)?));
        }
        let (is_outer, mut lineage) = (outer_sides(join), Vec::new());
        for (side, (branch, _)) in inputs.iter().enumerate() {
            let (time, other) = (bounds[side].time, &bounds[1 - side]);
            // A row is emitted until the other side's watermark passes its limit, which delays the watermark of its time.
            let lag =
                (other.limit == time).then(|| (offsets[1 - side] - other.shift_ms - offsets[side]).min(0));
            let is_by_window = matches!(branch.lineage_of(time, schemas[side]), Lineage::Window { .. });
            lineage.extend(branch.lineage.iter().zip(columns(schemas[side])).map(|(own, column)| {
                match (*own, lag) {
                    (Lineage::Key, _) if side == 0 && !is_outer[1] => Lineage::Key,
                    (Lineage::Window { rest_ms, offset_ms }, Some(lag)) if is_by_window => {
                        Lineage::Window { rest_ms, offset_ms: offset_ms + lag }
                    }
                    (_, Some(lag)) if column == *time => Lineage::Time(offsets[side] + lag),
                    _ => Lineage::Unknown,
                }
            }));
        }
        let sides = [0, 1].map(|side| JoinSide {
            types: types(schemas[side]),
            is_outer: is_outer[side],
            offset_ms: offsets[side],
        });
        let operator =
            Operator::Join(JoinBuffer::new(sides), self.filters(join.filter.as_ref(), &join.schema)?);
        self.properties.combines_records = true;
        Ok(Branch { node: self.stateful(operator, inputs, Some(0), false), lineage, scan: None })
    }
}
