//! Accumulators from which values can be removed again.
//!
//! Invariant: the result depends only on the current values, not on those that were removed or on their order. This holds for
//! floating-point sums too.
use super::aggregate::{Function, Sorted, sort_key};
use super::cell::Cell;
use std::collections::BTreeMap;

const FRACTION_BITS: u32 = 52;

/// The state of one aggregate function in one group.
#[derive(Clone, Default)]
pub(super) struct Retractable {
    count: i64,
    /// The sum of integers or decimals, once there has been one.
    exact: Option<Cell>,
    floats: FloatSum,
    /// How often each position and value occurs, for the functions that need that.
    values: BTreeMap<(Vec<Sorted>, Cell), i64>,
}

/// Changes the count of a key, and deletes a count of zero. Returns whether the key appeared or disappeared.
fn add_count<K: Ord, N: Copy + Default + PartialEq + std::ops::AddAssign>(
    counts: &mut BTreeMap<K, N>,
    key: K,
    change: N,
) -> bool {
    use std::collections::btree_map::Entry;
    match counts.entry(key) {
        Entry::Vacant(_) if change == N::default() => false,
        Entry::Vacant(entry) => {
            entry.insert(change);
            true
        }
        Entry::Occupied(mut entry) => {
            *entry.get_mut() += change;
            let is_zero = *entry.get() == N::default();
            if is_zero {
                entry.remove();
            }
            is_zero
        }
    }
}

impl Retractable {
    /// Adds the columns of a function for one row, or removes them if `sign` is -1.
    pub(super) fn update(&mut self, function: &Function, arguments: &[Cell], sign: i64) {
        let [Cell::Boolean(true), value, position @ ..] = arguments else { return };
        match function {
            Function::Last(order) => {
                _ = add_count(&mut self.values, (sort_key(order, position), value.clone()), sign)
            }
            _ if *value == Cell::Null => {}
            Function::Min | Function::Max => {
                _ = add_count(&mut self.values, (Vec::new(), value.clone()), sign)
            }
            Function::Distinct(inner) => {
                if add_count(&mut self.values, (Vec::new(), value.clone()), sign) {
                    self.update(inner, arguments, sign);
                }
            }
            Function::Count => self.count += sign,
            Function::Sum | Function::Average => {
                self.count += sign;
                match value.as_double() {
                    Some(number) => self.floats.add(number, sign),
                    None => {
                        let change = if sign < 0 { value.negated() } else { value.clone() };
                        self.exact = Some(self.exact.as_ref().unwrap_or(&Cell::Whole(0)).plus(&change));
                    }
                }
            }
        }
    }

    pub(super) fn value(&self, function: &Function) -> Cell {
        let of = |entry: Option<&(Vec<Sorted>, Cell)>| entry.map_or(Cell::Null, |it| it.1.clone());
        match function {
            Function::Distinct(inner) => self.value(inner),
            Function::Min => of(self.values.keys().next()),
            Function::Max | Function::Last(_) => of(self.values.keys().next_back()),
            Function::Count => Cell::Whole(self.count),
            _ if self.count == 0 => Cell::Null,
            Function::Sum => self.exact.clone().unwrap_or_else(|| Cell::double(self.floats.value())),
            Function::Average => Cell::double(self.floats.value() / self.count as f64),
        }
    }
}

/// A sum of floating-point numbers that is rounded only when it is read.
#[derive(Clone, Default)]
struct FloatSum {
    /// The sum of the significands for each biased exponent.
    significands: BTreeMap<u64, i128>,
    /// How often infinity, its negative and NaN occur.
    non_finite: [i64; 3],
}

impl FloatSum {
    fn add(&mut self, number: f64, sign: i64) {
        if !number.is_finite() {
            self.non_finite[if number.is_nan() { 2 } else { usize::from(number < 0.0) }] += sign;
            return;
        }
        let bits = number.abs().to_bits();
        let (exponent, fraction) = (bits >> FRACTION_BITS, bits & ((1 << FRACTION_BITS) - 1));
        // Subnormal numbers lack the implicit leading bit, and have the scale of the exponent 1.
        let significand = i128::from(fraction | u64::from(exponent > 0) << FRACTION_BITS);
        let sign = if number < 0.0 { -sign } else { sign };
        add_count(&mut self.significands, exponent.max(1), significand * i128::from(sign));
    }

    fn value(&self) -> f64 {
        let special = [f64::INFINITY, f64::NEG_INFINITY, f64::NAN].into_iter().zip(self.non_finite);
        let finite = self.significands.iter().rev().map(|(exponent, significand)| {
            *significand as f64 * f64::EPSILON * f64::from_bits(exponent << FRACTION_BITS)
        });
        let sum: f64 = special.filter(|(_, count)| *count > 0).map(|(number, _)| number).chain(finite).sum();
        // The sign of a computed NaN depends on the CPU, and would decide how it sorts.
        if sum.is_nan() { f64::NAN } else { sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_number_leaves_no_trace_in_a_sum() {
        for kept in [0.1, -2.5, 5e-324, f64::MAX] {
            let mut sum = FloatSum::default();
            sum.add(kept, 1);
            let others = [1e300, -1e20, 0.3, 0.0, f64::INFINITY, f64::NEG_INFINITY, f64::NAN];
            others.iter().for_each(|it| sum.add(*it, 1));
            assert!(sum.value().is_nan());
            others.iter().for_each(|it| sum.add(*it, -1));
            assert_eq!((sum.value(), sum.significands.len()), (kept, 1));
        }
    }
}
