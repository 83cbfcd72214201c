//! Prints the status of a cluster link and the report of a failover. JSON output is the server's report, unchanged.
use crate::balance::items;
use crate::failure::Failure;
use crate::output::{Output, note, warn};
use serde_json::{Value, json};

/// The status shows for how long direct clients have been watched only while that can delay a promotion.
const QUIET_PERIOD_DEFAULT_MS: i64 = 60_000;
const COMPACTION_HEADING: &str = "Groups that may have skipped a key, because the source had compacted it and its latest record is missing. \
     If a group needs every key, run `zoolog group seek GROUP TO TOPIC --partition PARTITION` after the failover. If `zoolog group list` \
     lacks a share group, first start and stop one of its consumers:";

/// Prints the errors and warnings of a report to stderr.
pub(crate) fn print_notices(report: &Value) {
    items(report, "errors").iter().filter_map(Value::as_str).for_each(|it| note(&format!("error: {it}")));
    items(report, "warnings").iter().filter_map(Value::as_str).for_each(warn);
}

pub(crate) fn print_status(out: &mut Output, status: &Value, lists_partitions: bool) -> Result<(), Failure> {
    if out.is_json {
        return out.json(status);
    }
    let partitions = items(status, "partitions");
    let rows: Vec<Value> = match lists_partitions {
        true => partitions.iter().map(partition_row).collect(),
        false => partitions.chunk_by(|one, other| one["topic"] == other["topic"]).map(topic_row).collect(),
    };
    let mut shown = json!({
        "state": status["state"],
        "since": status["state_since_ms"].as_i64().map(crate::time::format),
        "source": status["source"],
        "paused": status["is_paused"],
        "groups": if status["copies_coordinators"] == true { "copied" } else { "offsets polled" },
        "lag_records": or_unknown(&status["lag_records"]),
        "lag_seconds": seconds(status["lag_ms"].as_i64()),
        "rows": rows,
        "problems": problems(status),
        "direct_clients": items(status, "direct_clients").iter().map(client_row).collect::<Value>(),
    });
    for field in ["topic_filter", "local_groups", "throttle_bytes_per_second"]
        .into_iter()
        .filter(|it| !status[it].is_null())
    {
        shown[field] = status[field].clone();
    }
    if let Some(ms) = status["watched_ms"].as_i64().filter(|ms| *ms < QUIET_PERIOD_DEFAULT_MS) {
        shown["direct_clients_watched_seconds"] = seconds(Some(ms));
    }
    if status["tree"].is_object() {
        shown["tree_lag_seconds"] = seconds(status["tree"]["lag_ms"].as_i64());
    }
    if status["state"] == "promoted" {
        shown["writes_back"] = status["writes_back"].clone();
        shown["source_fence"] = status["fence"].clone();
    }
    out.show(&shown)?;
    out.flush()?;
    print_notices(status);
    items(status, "next_steps").iter().filter_map(Value::as_str).for_each(|it| note(&format!("next: {it}")));
    Ok(())
}

pub(crate) fn print_failover(out: &mut Output, report: &Value, is_dry_run: bool) -> Result<(), Failure> {
    if out.is_json {
        return out.json(report);
    }
    let incomplete = items(report, "incomplete_partitions").iter().map(incomplete_row).collect();
    for (heading, rows) in [
        ("Partitions that may lack records:", &incomplete),
        ("The copy ends at these offsets, and new records get the next ones:", &end_rows(report)),
        ("Open transactions and their outcomes:", &report["transactions"]),
        ("Group offsets that are lowered to the end of the copy:", &report["lowered_offsets"]),
        (
            "Group offsets that are changed so that no record or output is lost:",
            &group_offsets(report, |it| it["is_applied"] == true),
        ),
        (
            "Groups that may lack output, or may have read another topic with this name. Check that, and if so reset each offset to the value in TO:",
            &group_offsets(report, |it| it["is_applied"] == false && it["reason"] != "compaction"),
        ),
        (COMPACTION_HEADING, &group_offsets(report, |it| it["reason"] == "compaction")),
    ] {
        if rows.get(0).is_some() {
            out.line(&[heading.as_bytes()])?;
            out.show(rows)?;
            out.line(&[])?;
        }
    }
    for (what, lag_ms) in [("Records", &report["lag_ms"]), ("Znode changes", &report["tree"]["lag_ms"])] {
        if let Some(lag) = lag_ms.as_u64().map(|ms| ms.div_ceil(1000).max(1)) {
            out.line(&[
                format!("{what} that the source accepted in the last {lag} s may be missing.").as_bytes()
            ])?;
        }
    }
    out.line(&[format!("Transactional IDs that are fenced: {}.", report["fenced_producers"]).as_bytes()])?;
    print_notices(report);
    let outcome = match is_dry_run {
        true => "This was a dry run; nothing was changed.",
        false => "This cluster accepts writes. Keep all clients away from the source.",
    };
    out.line(&[outcome.as_bytes()])
}

fn group_offsets(report: &Value, is_listed: fn(&Value) -> bool) -> Value {
    let row = |it: &Value| {
        let fields = ["group", "topic", "partition", "from", "to", "reason", "missing_output"];
        Value::Object(fields.into_iter().map(|field| (field.to_owned(), it[field].clone())).collect())
    };
    items(report, "group_offsets").iter().filter(|it| is_listed(it)).map(row).collect()
}

fn seconds(ms: Option<i64>) -> Value {
    ms.map(|ms| ms / 1000).into()
}

fn partition_row(partition: &Value) -> Value {
    json!({
        "topic": partition["topic"],
        "partition": partition["partition"],
        "end_offset": partition["end_offset"],
        "source_end_offset": partition["source_end_offset"],
        "lag_records": partition["lag_records"],
        "lag_seconds": seconds(partition["lag_ms"].as_i64()),
    })
}

fn or_unknown(value: &Value) -> Value {
    if value.is_null() { "unknown".into() } else { value.clone() }
}

fn incomplete_row(partition: &Value) -> Value {
    let mut row = partition_row(partition);
    for field in ["end_offset", "source_end_offset", "lag_records"] {
        row[field] = or_unknown(&row[field].as_u64().into());
    }
    row
}

/// Only the JSON has the coordinators' topics, because no application stores their offsets.
fn end_rows(report: &Value) -> Value {
    let mut rows = Vec::new();
    for (topic, ends) in report["end_offsets"].as_object().into_iter().flatten() {
        if !["__consumer_offsets", "__transaction_state"].contains(&&**topic) {
            let row = |(partition, end): (usize, &Value)| json!({"topic": topic, "partition": partition, "end_offset": or_unknown(end)});
            rows.extend(ends.as_array().into_iter().flatten().enumerate().map(row));
        }
    }
    rows.into()
}

fn topic_row(partitions: &[Value]) -> Value {
    json!({
        "topic": partitions[0]["topic"],
        "partitions": partitions.len(),
        "lag_records": partitions.iter().try_fold(0, |sum, it| it["lag_records"].as_i64()?.checked_add(sum)),
        "lag_seconds": seconds(partitions.iter().filter_map(|it| it["lag_ms"].as_i64()).max()),
    })
}

fn client_row(client: &Value) -> Value {
    json!({
        "direct_client": client["client_id"],
        "host": client["host"],
        "group": client["group"],
        "topic": client["topic"],
        "producer_id": client["producer_id"],
        "idle_seconds": seconds(client["idle_ms"].as_i64()),
    })
}

/// One row for each condition that an operator has to know about.
fn problems(status: &Value) -> Vec<Value> {
    let mut rows = Vec::new();
    let mut add =
        |topic: &str, partition: &Value, condition: &str, reason: Option<&str>| {
            rows.extend(reason.map(
                |it| json!({"topic": topic, "partition": partition, "condition": condition, "reason": it}),
            ));
        };
    for (topic, reason) in status["held_topics"].as_object().into_iter().flatten() {
        add(topic, &Value::Null, "held", reason.as_str());
    }
    add("__znodes", &Value::Null, "stopped", status["tree"]["stopped"].as_str());
    add("__znodes", &Value::Null, "set-aside", status["tree"]["set_aside"].as_str());
    for it in items(status, "partitions") {
        let (topic, partition) = (it["topic"].as_str().unwrap_or_default(), &it["partition"]);
        add(
            topic,
            partition,
            "stopped",
            it["stopped"].as_str().filter(|_| status["held_topics"][topic].is_null()),
        );
        add(topic, partition, "write-back-lost", it["write_back_lost"].as_str());
        add(topic, partition, "set-aside", it["set_aside"].as_str());
        let stray =
            (it["has_stray_write"] == true).then_some("a client wrote to the source after the promotion");
        add(topic, partition, "stray-write", stray);
    }
    rows
}
