//! Compiles UNION ALL.
use super::compiler::{Branch, Compiler, Lineage, columns, types};
use super::node::{Operator, TableOperator};
use super::rewritable;
use anyhow::{Result, ensure};
use datafusion::logical_expr::Union;
use rows::state::TableUnion;

impl Compiler<'_> {
    pub(super) fn union(&mut self, plan: &Union) -> Result<Branch> {
        let mut inputs = Vec::new();
        for input in &plan.inputs {
            let (branch, schema) = (self.any_input(input)?, input.schema());
            let columns = match branch.has_changes() {
                true => self.stored(&columns(schema), schema)?,
                false => {
                    columns(schema).iter().map(|it| self.expression(it, schema)).collect::<Result<_>>()?
                }
            };
            inputs.push((branch, columns));
        }
        let mut lineage = vec![Lineage::Unknown; plan.schema.fields().len()];
        if inputs.iter().all(|it| it.0.has_changes()) {
            let operator = Operator::Table(TableOperator::Union(TableUnion::new(types(&plan.schema))));
            return Ok(Branch { node: self.stateful(operator, inputs, None, true), lineage, scan: None });
        }
        ensure!(
            inputs.iter().all(|it| !it.0.has_changes()),
            rewritable(
                "UNION ALL of a stream and a table",
                "declare both topics as streams, or both as tables"
            )
        );
        // If no input buffers its rows, the union advances the watermark as one scan of all their topics.
        let scans: Vec<usize> = inputs.iter().filter_map(|it| it.0.scan).collect();
        let scan = (scans.len() == inputs.len()).then_some(self.scan_count);
        if let Some(own) = scan {
            self.scan_count += 1;
            self.properties.united_scans.extend(scans.iter().map(|it| (*it, own)));
        }
        for (index, common) in lineage.iter_mut().enumerate() {
            let first = inputs[0].0.lineage[index];
            let is_timed_alike = scan.is_some() || scans.is_empty() || first == Lineage::Key;
            if is_timed_alike && inputs.iter().all(|it| it.0.lineage[index] == first) {
                *common = first;
            }
        }
        // A tombstone of one input must not delete a record of another.
        self.properties.combines_records = true;
        Ok(Branch { node: self.stateful(Operator::Union, inputs, None, false), lineage, scan })
    }
}
