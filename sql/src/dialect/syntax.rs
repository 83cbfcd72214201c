//! Rewrites the syntax tree before DataFusion plans it.
//!
//! DataFusion has planner hooks for only some kinds of expression. The others are wrapped in a marker function, whose hook receives
//! the planned expression together with the input schema.
use anyhow::Result;
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Join, JoinConstraint,
    JoinOperator, Subscript, TableFactor, TableWithJoins, Value, VisitMut as _, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use rows::Number;
use std::ops::ControlFlow;

/// The marker functions.
pub(super) const COERCE: &str = "$coerce";
pub(super) const AS_ARRAY: &str = "$array";
pub(super) const AS_NUMBER: &str = "$number";
pub(super) const AS_BOOLEAN: &str = "$boolean";

pub(crate) fn rewrite(query: &mut ast::Query) -> Result<()> {
    let template = Parser::new(&GenericDialect).try_with_sql("f(0)")?.parse_expr()?;
    let _complete = query.visit(&mut Rewriter { template });
    Ok(())
}

struct Rewriter {
    /// A call with one argument.
    template: Expr,
}

fn first_argument(call: &mut ast::Function) -> Option<&mut Expr> {
    let FunctionArguments::List(list) = &mut call.args else { return None };
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = list.args.first_mut()? {
        Some(expr)
    } else {
        None
    }
}

impl Rewriter {
    fn mark(&self, expr: &mut Expr, marker: &str) {
        let inner = std::mem::replace(expr, self.template.clone());
        if let Expr::Function(call) = expr {
            call.name = vec![Ident::with_quote('"', marker)].into();
            if let Some(argument) = first_argument(call) {
                *argument = inner;
            }
        }
    }
}

impl VisitorMut for Rewriter {
    type Break = ();

    /// DataFusion has only the LIMIT spelling of `FETCH FIRST n ROWS ONLY`.
    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        if query.fetch.as_ref().is_some_and(|it| !it.percent && !it.with_ties) {
            let unlimited = ast::LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
            if let ast::LimitClause::LimitOffset { limit: limit @ None, .. } =
                query.limit_clause.get_or_insert(unlimited)
            {
                let count = query.fetch.take().and_then(|it| it.quantity);
                *limit = Some(count.unwrap_or_else(|| Expr::value(Value::Number("1".to_owned(), false))));
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Value(it) => {
                if let Some(decimal) = exact_literal(&it.value) {
                    *expr = decimal;
                }
            }
            // DataFusion accepts `.name` only before the first subscript.
            Expr::CompoundFieldAccess { root, access_chain } => {
                let is_name = matches!(**root, Expr::Identifier(_));
                for access in
                    access_chain.iter_mut().skip_while(|it| is_name && matches!(it, AccessExpr::Dot(_)))
                {
                    if let AccessExpr::Dot(Expr::Identifier(name)) = access {
                        let index = Expr::value(Value::SingleQuotedString(name.value.clone()));
                        *access = AccessExpr::Subscript(Subscript::Index { index });
                    }
                }
            }
            Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("unnest") => {
                first_argument(call).into_iter().for_each(|it| self.mark(it, AS_ARRAY));
            }
            Expr::UnaryOp { expr, .. } if matches!(**expr, Expr::Value(_) | Expr::Interval(_)) => {}
            Expr::UnaryOp { op, expr: operand } => {
                self.mark(operand, if *op == ast::UnaryOperator::Not { AS_BOOLEAN } else { AS_NUMBER });
                self.mark(expr, COERCE);
            }
            Expr::Function(_)
            | Expr::Case { .. }
            | Expr::Cast { .. }
            | Expr::TypedString(_)
            | Expr::Between { .. }
            | Expr::InList { .. }
            | Expr::InSubquery { .. }
            | Expr::Like { .. }
            | Expr::ILike { .. }
            | Expr::SimilarTo { .. }
            | Expr::IsTrue(_)
            | Expr::IsFalse(_)
            | Expr::IsNotTrue(_)
            | Expr::IsNotFalse(_)
            | Expr::IsDistinctFrom(..)
            | Expr::IsNotDistinctFrom(..)
            | Expr::AtTimeZone { .. }
            | Expr::Extract { .. }
            | Expr::Ceil { .. }
            | Expr::Floor { .. }
            | Expr::Position { .. }
            | Expr::Substring { .. }
            | Expr::Trim { .. }
            | Expr::AnyOp { .. }
            | Expr::Overlay { .. }
            | Expr::Array(_) => self.mark(expr, COERCE),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::UNNEST { array_exprs, .. } = factor {
            array_exprs.iter_mut().for_each(|it| self.mark(it, AS_ARRAY));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        select.selection.iter_mut().for_each(|it| self.mark(it, AS_BOOLEAN));
        for mut item in std::mem::take(&mut select.from) {
            let mut joins = std::mem::take(&mut item.joins);
            if let Some(previous) =
                select.from.pop_if(|_| matches!(item.relation, TableFactor::UNNEST { .. }))
            {
                let join_operator = JoinOperator::CrossJoin(JoinConstraint::None);
                joins.insert(0, Join { relation: item.relation, global: false, join_operator });
                item = previous;
            }
            select.from.push(joins.into_iter().fold(item, append_join));
        }
        ControlFlow::Continue(())
    }
}

/// A join with UNNEST is put in parentheses, so that the relation planner receives both of its sides.
fn append_join(mut item: TableWithJoins, join: Join) -> TableWithJoins {
    let is_unnest = matches!(join.relation, TableFactor::UNNEST { .. });
    item.joins.push(join);
    match is_unnest {
        true => TableWithJoins {
            relation: TableFactor::NestedJoin { table_with_joins: item.into(), alias: None },
            joins: Vec::new(),
        },
        false => item,
    }
}

/// A number that neither BIGINT nor DOUBLE holds, as a DECIMAL.
fn exact_literal(value: &Value) -> Option<Expr> {
    let Value::Number(text, _) = value else { return None };
    let number = Number::parse(text).filter(|it| text.parse::<i64>().is_err() && it.precision() <= 38)?;
    (text.parse::<i128>().is_ok() || !number.fits_double()).then(|| Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Expr::value(Value::SingleQuotedString(number.to_string())).into(),
        data_type: ast::DataType::Decimal(ast::ExactNumberInfo::PrecisionAndScale(
            number.precision() as u64,
            number.scale().into(),
        )),
        format: None,
    })
}
