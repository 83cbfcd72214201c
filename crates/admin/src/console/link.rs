//! The Link page: the status of the cluster link, as `zoolog link status` receives it.
use super::RequestContext;
use super::paging::{Paging, ROWS};
use super::problem::{CallResult, about};
use serde_json::Value;
use std::cmp::Reverse;

/// One page of the partitions, by default the failed and the slowest first. The field `link` has the rest, or is null.
pub(super) async fn status(context: &RequestContext<'_>, paging: Paging) -> CallResult {
    let mut link: serde_json::Value =
        context.brokers()?.local().link_status().await.map_err(about("Cluster link"))?;
    let mut take =
        |name: &str| link.get_mut(name).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default();
    let (mut partitions, clients) = (take("partitions"), take("direct_clients"));
    partitions.retain(|it| paging.finds(it["topic"].as_str().unwrap_or_default()));
    partitions.sort_by_cached_key(|it| {
        let has_failed =
            it["stopped"].is_string() || it["write_back_lost"].is_string() || it["has_stray_write"] == true;
        let is_internal = it["topic"].as_str().is_some_and(controller::view::is_internal_topic);
        (!has_failed, Reverse(it["lag_records"].as_i64().unwrap_or(i64::MAX)), is_internal)
    });
    let mut page = paging.page(partitions, Value::clone);
    page["direct_clients_total"] = clients.len().into();
    page["direct_clients"] = clients.into_iter().take(ROWS).collect();
    page["link"] = link;
    Ok(page)
}
