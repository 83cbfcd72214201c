//! The differences between our SQL dialect and DataFusion's. Queries and jobs share all of them, so their results agree.
//!
//! `syntax` rewrites the syntax tree, `relations` plans window functions and lateral UNNEST, and `coercion` adjusts each expression
//! once its operand types are known. `ties` and `sessions` rewrite the logical plan. The other modules implement functions.
mod coercion;
mod functions;
mod json;
mod numbers;
pub(crate) mod relations;
pub(crate) mod sessions;
pub(crate) mod syntax;
pub(crate) mod ties;
pub(crate) mod time;

use datafusion::execution::SessionStateBuilder;
pub(crate) use json::used_as_text;
use std::sync::Arc;

/// Adds the dialect to a session. Version 1 jobs keep DataFusion's expression semantics.
pub(crate) fn install(mut state: SessionStateBuilder, is_legacy: bool) -> SessionStateBuilder {
    state.scalar_functions().get_or_insert_default().extend(functions::all().into_iter().map(Arc::new));
    state = state.with_relation_planners(vec![Arc::new(relations::Relations)]);
    if is_legacy {
        return state;
    }
    state.expr_planners().get_or_insert_default().insert(0, Arc::new(coercion::Coercion));
    state.with_type_planner(Arc::new(json::JsonType)).with_analyzer_rule(Arc::new(json::JsonType))
}
