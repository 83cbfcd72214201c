//! Prints the status of a cluster link and the report of a failover.
use crate::failure::Failure;
use crate::output::{Output, note, warn};
use link_api::{
    DirectClient, FailoverReport, GroupOffset, LinkState, LinkStatus, OffsetReason, PartitionStatus,
};
use serde_json::{Value, json};

/// The status shows for how long direct clients have been watched only while that can delay a promotion.
const QUIET_PERIOD_DEFAULT_MS: u64 = 60_000;
const COMPACTION_HEADING: &str = "Groups that may have skipped a key, because the source had compacted it and its latest record is missing. \
     If a group needs every key, run `zoolog group seek GROUP TO TOPIC --partition PARTITION` after the failover. If `zoolog group list` \
     lacks a share group, first start and stop one of its consumers:";

pub(crate) fn to_json(report: &impl serde::Serialize) -> Value {
    serde_json::to_value(report).expect("a report consists of numbers and strings")
}

/// Prints the errors and warnings of a report to stderr.
pub(crate) fn print_notices(errors: &[String], warnings: &[String]) {
    errors.iter().for_each(|it| note(&format!("error: {it}")));
    warnings.iter().for_each(warn);
}

pub(crate) fn print_status(
    out: &mut Output,
    status: &LinkStatus,
    lists_partitions: bool,
) -> Result<(), Failure> {
    if out.is_json {
        return out.json(&to_json(status));
    }
    let (link, partitions) = (&status.link, &status.partitions);
    let rows: Vec<Value> = match lists_partitions {
        true => partitions.iter().map(partition_row).collect(),
        false => partitions.chunk_by(|one, other| one.topic == other.topic).map(topic_row).collect(),
    };
    let mut shown = json!({
        "state": link.state,
        "since": crate::time::format(link.state_since_ms),
        "source": link.source,
        "kind": link.kind(),
        "paused": link.is_paused,
        "groups": if link.copies_coordinators { "copied" } else { "offsets polled" },
        "lag_records": or_unknown(status.lag_records),
        "lag_seconds": status.lag_ms / 1000,
        "rows": rows,
        "problems": problems(status),
        "direct_clients": status.direct_clients.iter().map(client_row).collect::<Value>(),
    });
    let optional = [
        ("topic_filter", json!(link.topic_filter)),
        ("local_groups", json!(link.local_groups)),
        ("throttle_bytes_per_second", json!(link.throttle_bytes_per_second)),
        (
            "direct_clients_watched_seconds",
            json!(status.watched_ms.filter(|ms| *ms < QUIET_PERIOD_DEFAULT_MS).map(|ms| ms / 1000)),
        ),
        ("tree_lag_seconds", json!(status.tree.as_ref().map(|it| it.lag_ms / 1000))),
    ];
    for (field, value) in optional.into_iter().filter(|(_, value)| !value.is_null()) {
        shown[field] = value;
    }
    if link.state == LinkState::Promoted {
        shown["writes_back"] = link.writes_back.into();
        shown["source_fence"] = json!(link.fence);
    }
    out.show(&shown)?;
    out.flush()?;
    print_notices(&status.errors, &status.warnings);
    status.next_steps.iter().for_each(|it| note(&format!("next: {it}")));
    Ok(())
}

pub(crate) fn print_failover(
    out: &mut Output,
    report: &FailoverReport,
    is_dry_run: bool,
) -> Result<(), Failure> {
    if out.is_json {
        return out.json(&to_json(report));
    }
    for (heading, rows) in [
        (
            "Partitions that may lack records:",
            report.incomplete_partitions.iter().map(incomplete_row).collect(),
        ),
        ("The copy ends at these offsets, and new records get the next ones:", end_rows(report)),
        ("Open transactions and their outcomes:", to_json(&report.transactions)),
        ("Group offsets that are lowered to the end of the copy:", to_json(&report.lowered_offsets)),
        (
            "Group offsets that are changed so that no record or output is lost:",
            group_offsets(report, |it| it.is_applied),
        ),
        (
            "Groups that may lack output, or may have read another topic with this name. Check that, and if so reset each offset to the value in TO:",
            group_offsets(report, |it| !it.is_applied && it.reason != OffsetReason::Compaction),
        ),
        (COMPACTION_HEADING, group_offsets(report, |it| it.reason == OffsetReason::Compaction)),
    ] {
        if rows.get(0).is_some() {
            out.line(&[heading.as_bytes()])?;
            out.show(&rows)?;
            out.line(&[])?;
        }
    }
    for (what, lag_ms) in
        [("Records", Some(report.lag_ms)), ("Znode changes", report.tree.as_ref().map(|it| it.lag_ms))]
    {
        if let Some(lag) = lag_ms.map(|ms| ms.unsigned_abs().div_ceil(1000).max(1)) {
            out.line(&[
                format!("{what} that the source accepted in the last {lag} s may be missing.").as_bytes()
            ])?;
        }
    }
    out.line(&[format!("Transactional IDs that are fenced: {}.", report.fenced_producers).as_bytes()])?;
    print_notices(&[], &report.warnings);
    let outcome = match is_dry_run {
        true => "This was a dry run; nothing was changed.",
        false => "This cluster accepts writes. Keep all clients away from the source.",
    };
    out.line(&[outcome.as_bytes()])
}

fn group_offsets(report: &FailoverReport, is_listed: fn(&GroupOffset) -> bool) -> Value {
    let row = |it: &GroupOffset| {
        json!({
            "group": it.group,
            "topic": it.topic,
            "partition": it.partition,
            "from": it.from,
            "to": it.to,
            "reason": it.reason,
            "missing_output": it.missing_output,
        })
    };
    report.group_offsets.iter().filter(|it| is_listed(it)).map(row).collect()
}

fn partition_row(partition: &PartitionStatus) -> Value {
    json!({
        "topic": partition.topic,
        "partition": partition.partition,
        "end_offset": partition.end_offset,
        "source_end_offset": partition.source_end_offset,
        "lag_records": partition.lag_records,
        "lag_seconds": partition.lag_ms / 1000,
    })
}

fn or_unknown(value: Option<i64>) -> Value {
    value.filter(|it| *it >= 0).map_or_else(|| "unknown".into(), Value::from)
}

fn incomplete_row(partition: &PartitionStatus) -> Value {
    let mut row = partition_row(partition);
    row["end_offset"] = or_unknown(Some(partition.end_offset));
    row["source_end_offset"] = or_unknown(partition.source_end_offset);
    row["lag_records"] = or_unknown(partition.lag_records);
    row
}

/// Only the JSON has the coordinators' topics, because no application stores their offsets.
fn end_rows(report: &FailoverReport) -> Value {
    let mut rows = Vec::new();
    for (topic, ends) in &report.end_offsets {
        if !["__consumer_offsets", "__transaction_state"].contains(&&**topic) {
            let row = |(partition, end): (usize, &Option<i64>)| json!({"topic": topic, "partition": partition, "end_offset": or_unknown(*end)});
            rows.extend(ends.iter().enumerate().map(row));
        }
    }
    rows.into()
}

fn topic_row(partitions: &[PartitionStatus]) -> Value {
    json!({
        "topic": partitions[0].topic,
        "partitions": partitions.len(),
        "lag_records": partitions.iter().try_fold(0, |sum, it| it.lag_records?.checked_add(sum)),
        "lag_seconds": partitions.iter().map(|it| it.lag_ms / 1000).max(),
    })
}

fn client_row(client: &DirectClient) -> Value {
    json!({
        "direct_client": client.client_id,
        "host": client.host,
        "group": client.group,
        "topic": client.topic,
        "producer_id": client.producer_id,
        "idle_seconds": client.idle_ms / 1000,
    })
}

/// One row for each condition that an operator has to know about.
fn problems(status: &LinkStatus) -> Vec<Value> {
    let mut rows = Vec::new();
    let mut add = |topic: &str, partition: Option<i32>, condition: &str, reason: Option<&str>| {
        let row = |reason| json!({"topic": topic, "partition": partition, "condition": condition, "reason": reason});
        rows.extend(reason.map(row));
    };
    for (topic, reason) in &status.held_topics {
        add(topic, None, "held", Some(reason));
    }
    if let Some(tree) = &status.tree {
        add("__znodes", None, "stopped", tree.stopped.as_deref());
        add("__znodes", None, "set-aside", tree.set_aside.as_deref());
    }
    for it in &status.partitions {
        let (topic, partition) = (&*it.topic, Some(it.partition));
        add(
            topic,
            partition,
            "stopped",
            it.stopped.as_deref().filter(|_| !status.held_topics.contains_key(topic)),
        );
        add(topic, partition, "write-back-lost", it.write_back_lost.as_deref());
        add(topic, partition, "set-aside", it.set_aside.as_deref());
        let stray = it.has_stray_write.then_some("a client wrote to the source after the promotion");
        add(topic, partition, "stray-write", stray);
    }
    rows
}
