//! The Clients page: the rates of the clients of all nodes, as `zoolog client list` receives them.
use super::RequestContext;
use super::paging::Paging;
use super::problem::{CallResult, about};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

/// The fields that the search covers, besides topics and paths.
const SEARCHED: [&str; 4] = ["user", "client_id", "address", "software"];

#[derive(Deserialize)]
pub(super) struct Query {
    /// How long to measure.
    #[serde(default)]
    interval_ms: u64,
    protocol: Option<String>,
    #[serde(flatten)]
    paging: Paging,
}

/// One page of the clients, by default those with the most bytes first.
pub(super) async fn list(
    context: &RequestContext<'_>,
    Query { interval_ms, protocol, paging }: Query,
) -> CallResult {
    let interval = Duration::from_millis(interval_ms.clamp(10, 5_000));
    let mut list = context.brokers()?.local().clients(interval).await.map_err(about("Clients"))?;
    list.clients.retain(|row| {
        let names = row["topics_or_paths"].as_array().into_iter().flatten();
        let mut texts = SEARCHED.iter().map(|field| &row[field]).chain(names).filter_map(Value::as_str);
        protocol.as_ref().is_none_or(|protocol| row["protocol"] == **protocol)
            && texts.any(|text| paging.finds(text))
    });
    let mut page = paging.page(list.clients, Value::clone);
    page["warnings"] = list.warnings.into();
    Ok(page)
}
