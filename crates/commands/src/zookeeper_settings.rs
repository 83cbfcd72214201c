//! The ZooKeeper settings for `config show`, from the four-letter command `conf` or from `/commands/configuration`.
use crate::snapshot;
use crate::status::TIMEOUT;
use crate::target::Context;
use client::zookeeper::four_letter_command;
use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Values by key, in lowercase and without underscores, which is how the two sources agree.
type Reported = BTreeMap<String, String>;

/// Whether a ZooKeeper key contains this lowercase text.
pub(crate) fn has_key(part: &str) -> bool {
    settings::zookeeper_configs().iter().any(|def| def.name.to_lowercase().contains(part))
}

/// The rows of one node, or of the first that responds, whose keys contain `part`.
pub(crate) async fn rows(context: &mut Context, node: Option<i32>, part: &str) -> Vec<Value> {
    let is_wanted =
        |it: &Reported| it.get("serverid").is_some_and(|id| node.is_none_or(|node| id.parse() == Ok(node)));
    let mut found = None;
    if (context.target.zk.is_some() || !context.target.has_address())
        && let Ok((ensemble, access)) = context.ensemble(TIMEOUT)
    {
        let responses =
            join_all(ensemble.servers.iter().map(|server| four_letter_command(server, &access, "conf")))
                .await;
        let parse = |text: String| {
            text.lines()
                .filter_map(|line| line.split_once('='))
                .map(|(key, value)| (key.to_lowercase(), value.to_owned()))
                .collect()
        };
        found = responses.into_iter().flatten().map(parse).find(is_wanted);
    }
    if found.is_none()
        && let Ok(servers) = context.admin_servers(TIMEOUT)
    {
        let responses =
            join_all(servers.iter().map(|server| snapshot::get(server, "/commands/configuration"))).await;
        let parse = |text: String| {
            let fields = serde_json::from_str::<Map<String, Value>>(&text).unwrap_or_default().into_iter();
            fields
                .map(|(key, value)| {
                    (key.replace('_', ""), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
                })
                .collect()
        };
        found = responses.into_iter().flatten().map(parse).find(is_wanted);
    }
    let rows = settings::zookeeper_configs().iter().filter_map(|def| {
        let key = Some(def.name.to_lowercase()).filter(|key| key.contains(part))?;
        Some(json!({"key": def.name, "source": "zookeeper", "value": found.as_ref()?.get(&key)?}))
    });
    rows.collect()
}
