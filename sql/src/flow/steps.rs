//! The stateless steps of a continuous query, and the handling of rows for which they fail.
//!
//! Invariant: a row with an invalid value is bad only if no condition that is independent of that value rejects it.
use super::lookup::Lookup;
use anyhow::Result;
use datafusion::arrow::array::{
    Array as _, ArrayRef, AsArray as _, BooleanArray, UInt32Array, new_null_array,
};
use datafusion::arrow::compute::{cast, concat, take};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::UnnestOptions;
use datafusion::physical_expr::PhysicalExpr;
use rows::{Fault, Rows, Scope};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// A compiled expression.
pub(super) struct Expression {
    pub(super) physical: Arc<dyn PhysicalExpr>,
    pub(super) data_type: DataType,
    /// The columns that it reads.
    pub(super) inputs: Vec<usize>,
}

pub(super) enum Step {
    /// One operand of AND.
    Filter(Expression),
    Project(Vec<Expression>),
    /// Sets the event time of the rows.
    Time(Expression),
    /// Sets it from a sort key, which need not be a time.
    SortTime(Expression),
    /// Replaces array columns with their elements.
    Unnest(Vec<usize>, UnnestOptions),
    Lookup(Box<Lookup>),
}

impl Expression {
    pub(super) fn evaluate(&self, rows: &Rows) -> Result<ArrayRef> {
        Ok(self.physical.evaluate(&rows.data)?.into_array(rows.count())?)
    }

    pub(super) fn mask(&self, rows: &Rows) -> Result<BooleanArray> {
        Ok(cast(&self.evaluate(rows)?, &DataType::Boolean)?.as_boolean().clone())
    }

    pub(super) fn reads(&self, columns: &[usize]) -> bool {
        self.inputs.iter().any(|it| columns.contains(it))
    }
}

pub(super) fn project(expressions: &[Expression], rows: &Rows) -> Result<Rows> {
    Ok(rows.with_columns(expressions.iter().map(|it| it.evaluate(rows)).collect::<Result<_>>()?)?)
}

/// The result of the steps; `None` if no row is left.
pub(super) fn apply(steps: &[Step], mut rows: Rows) -> Result<Option<Rows>> {
    for step in steps {
        if rows.count() > 0 {
            rows = step.apply(&rows)?;
        }
    }
    Ok(Some(rows).filter(|it| it.count() > 0))
}

impl Step {
    fn apply(&self, rows: &Rows) -> Result<Rows> {
        match self {
            Step::Filter(condition) => Ok(rows.filter(&condition.mask(rows)?)?),
            Step::Project(expressions) => project(expressions, rows),
            Step::Time(time) => Ok(Rows { times: Some(time.evaluate(rows)?), ..rows.clone() }),
            Step::SortTime(key) => {
                let times = rows::state::sort_times(&key.evaluate(rows)?, rows, super::now_ms())?;
                Ok(Rows { times: Some(times), ..rows.clone() })
            }
            Step::Unnest(arrays, options) => {
                unnest(rows, arrays, options.preserve_nulls(), options.expand_empty_as_null())
            }
            Step::Lookup(lookup) => lookup.join(rows),
        }
    }

    /// Like `apply`, for rows in which the columns `unknown` have no valid value. Whatever depends on them is unknown too, and an
    /// unknown condition rejects nothing. For a single row, an expression that fails is unknown.
    fn apply_partly(&self, rows: &Rows, unknown: &mut Vec<usize>) -> Result<Rows> {
        fn attempt<T>(
            rows: &Rows,
            is_unknown: bool,
            compute: impl FnOnce() -> Result<T>,
        ) -> Result<Option<T>> {
            (!is_unknown)
                .then(compute)
                .transpose()
                .or_else(|error| if rows.count() == 1 { Ok(None) } else { Err(error) })
        }
        match self {
            Step::Filter(it) => {
                Ok(attempt(rows, it.reads(unknown), || self.apply(rows))?.unwrap_or_else(|| rows.clone()))
            }
            Step::Time(_) | Step::SortTime(_) => Ok(rows.clone()),
            Step::Project(expressions) => {
                let (inputs, mut columns) = (std::mem::take(unknown), Vec::new());
                for (index, it) in expressions.iter().enumerate() {
                    columns.push(attempt(rows, it.reads(&inputs), || it.evaluate(rows))?.unwrap_or_else(
                        || {
                            unknown.push(index);
                            new_null_array(&it.data_type, rows.count())
                        },
                    ));
                }
                Ok(rows.with_columns(columns)?)
            }
            Step::Unnest(arrays, _) if arrays.iter().any(|it| unknown.contains(it)) => {
                unnest(rows, arrays, true, true)
            }
            Step::Unnest(..) => self.apply(rows),
            Step::Lookup(lookup) => match attempt(rows, lookup.reads(unknown), || lookup.join(rows))? {
                Some(joined) => Ok(joined),
                None => {
                    let nulls = lookup.types().iter().map(|it| new_null_array(it, rows.count()));
                    unknown.extend((rows.data.num_columns()..).take(nulls.len()));
                    Ok(rows.with_columns(rows.data.columns().iter().cloned().chain(nulls).collect())?)
                }
            },
        }
    }
}

fn unnest(rows: &Rows, arrays: &[usize], keeps_null: bool, keeps_empty: bool) -> Result<Rows> {
    let lists: Vec<_> = arrays.iter().map(|it| rows.data.column(*it).as_list::<i32>()).collect();
    let (mut parents, mut elements) = (Vec::new(), vec![Vec::new(); lists.len()]);
    for row in 0..rows.count() {
        let lengths =
            lists.iter().map(|it| if it.is_null(row) { keeps_null.into() } else { it.value_length(row) });
        for index in 0..lengths.fold(keeps_empty.into(), i32::max) {
            parents.push(row as u32);
            for (list, elements) in lists.iter().zip(&mut elements) {
                elements.push(
                    (list.is_valid(row) && index < list.value_length(row))
                        .then(|| (list.offsets()[row] + index) as u32),
                );
            }
        }
    }
    // The arrays are removed first, because copying them for each element would take quadratic memory.
    let mut columns = rows.data.columns().to_vec();
    arrays.iter().for_each(|it| columns[*it] = new_null_array(&DataType::Null, rows.count()));
    let repeated = rows.with_columns(columns)?.take(parents)?;
    let mut columns = repeated.data.columns().to_vec();
    for ((index, list), elements) in arrays.iter().zip(lists).zip(elements) {
        columns[*index] = take(list.values(), &UInt32Array::from(elements), None)?;
    }
    Ok(repeated.with_columns(columns)?)
}

/// The results of rows with `unknown` columns, except those that the steps reject regardless of these columns.
pub(super) fn apply_partly(steps: &[Step], mut rows: Rows, mut unknown: Vec<usize>) -> Result<Vec<Rows>> {
    for (index, step) in steps.iter().enumerate() {
        let before = unknown.clone();
        rows = match step.apply_partly(&rows, &mut unknown) {
            _ if rows.count() == 0 => break,
            Err(_) if rows.count() > 1 => {
                let [one, other] =
                    halves(&rows).map(|half| apply_partly(&steps[index..], half, before.clone()));
                return Ok([one?, other?].concat());
            }
            result => result?,
        };
    }
    Ok(Vec::from_iter(Some(rows).filter(|it| it.count() > 0)))
}

fn halves(rows: &Rows) -> [Rows; 2] {
    [0..rows.count() / 2, rows.count() / 2..rows.count()].map(|it| rows.slice(it))
}

/// A row that could not be processed.
pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the row might have contributed to the result. If not, it is counted but never stops a job.
    pub(super) is_loss: bool,
}

/// The result of steps for a batch.
#[derive(Default)]
pub(super) struct Evaluated {
    pub(super) rows: Vec<Rows>,
    /// By origin.
    pub(super) failures: BTreeMap<u32, Failure>,
    /// What could be computed of the failed rows.
    pub(super) partial: Vec<Rows>,
}

impl Evaluated {
    /// Applies steps to rows. `faults` are those of the decoder, by origin; with `uses_nulls` their rows are processed anyway.
    pub(super) fn new(steps: &[Step], rows: &Rows, faults: &[Fault], uses_nulls: bool) -> Result<Evaluated> {
        let mut result = Evaluated::default();
        let mut alike: BTreeMap<&[usize], BTreeMap<u32, &Fault>> = BTreeMap::new();
        for fault in faults {
            alike.entry(&fault.columns).or_default().insert(fault.row as u32, fault);
        }
        for (columns, faults) in alike {
            let invalid = select(rows, |id| faults.contains_key(&id))?;
            // A value in another format has no fields, so a condition on a field does reject it. A join or an array does not.
            let end = steps.iter().position(|it| matches!(it, Step::Lookup(_) | Step::Unnest(..)));
            let mut as_nulls = Evaluated::default();
            as_nulls.bisect(
                &steps[..end.unwrap_or(steps.len())],
                select(&invalid, |id| faults[&id].scope == Scope::Value)?,
            )?;
            let passing: HashSet<_> = ids(&as_nulls.rows).chain(as_nulls.failures.into_keys()).collect();
            let partial = apply_partly(steps, invalid, columns.to_vec())?;
            for id in ids(&partial) {
                let is_loss = !uses_nulls && (faults[&id].scope == Scope::Columns || passing.contains(&id));
                result.failures.insert(id, Failure { reason: faults[&id].reason.clone(), is_loss });
            }
            result.partial.extend(partial.into_iter().filter(|_| !uses_nulls));
        }
        let is_valid = |id| faults.binary_search_by_key(&(id as usize), |it| it.row).is_err();
        result.bisect(
            steps,
            if uses_nulls || faults.is_empty() { rows.clone() } else { select(rows, is_valid)? },
        )?;
        Ok(result)
    }

    /// An expression fails for a whole batch, so the failing rows are found by bisection.
    fn bisect(&mut self, steps: &[Step], rows: Rows) -> Result<()> {
        match apply(steps, rows.clone()) {
            Ok(result) => self.rows.extend(result),
            Err(_) if rows.count() > 1 => {
                halves(&rows).into_iter().try_for_each(|half| self.bisect(steps, half))?
            }
            Err(error) => {
                let partial = apply_partly(steps, rows, Vec::new())?;
                self.failures.extend(
                    ids(&partial)
                        .take(1)
                        .map(|id| (id, Failure { reason: crate::sentence(&error), is_loss: true })),
                );
                self.partial.extend(partial);
            }
        }
        Ok(())
    }
}

pub(super) fn ids(batches: &[Rows]) -> impl Iterator<Item = u32> {
    batches.iter().flat_map(|it| it.ids.values()).copied()
}

/// The rows whose origins satisfy a condition.
pub(super) fn select(rows: &Rows, is_selected: impl Fn(u32) -> bool) -> Result<Rows> {
    Ok(rows.filter(&BooleanArray::from_unary(&rows.ids, is_selected))?)
}

/// Combines batches of the same records in the order of those records.
pub(super) fn merge(batches: Vec<Rows>) -> Result<Vec<Rows>> {
    let [first, _, ..] = &batches[..] else { return Ok(batches) };
    let column = |index| concat(&batches.iter().map(|it| &**it.data.column(index)).collect::<Vec<_>>());
    let ids = UInt32Array::from_iter_values(ids(&batches));
    let data =
        rows::nameless((0..first.data.num_columns()).map(column).collect::<Result<_, _>>()?, ids.len())?;
    let mut order: Vec<u32> = (0..ids.len() as u32).collect();
    order.sort_by_key(|row| ids.value(*row as usize));
    let times = batches.iter().find_map(|it| it.times.as_ref()).map(|any| {
        let of_batch =
            |it: &Rows| it.times.clone().unwrap_or_else(|| new_null_array(any.data_type(), it.count()));
        concat(&batches.iter().map(of_batch).collect::<Vec<_>>().iter().map(|it| &**it).collect::<Vec<_>>())
    });
    Ok(vec![Rows { data, ids, origins: first.origins.clone(), times: times.transpose()? }.take(order)?])
}
