//! `link verify`: compares this cluster with the source of its link. A node does the work, and stops soon after this command does.
use crate::balance::items;
use crate::failure::Failure;
use crate::link::{parse_ms, send, status};
use crate::output::{Output, counted, note};
use crate::progress::Progress;
use crate::quota::parse_byte_rate;
use crate::units::format_bytes;
use base::{Random as _, SystemRandom};
use client::kafka::Kafka;
use serde_json::{Value, json};

/// The width of the progress bar.
const BAR_COLUMNS: u64 = 30;

/// The arguments of `link verify`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Verify {
    /// Compares every record, and compacted topics by their latest values
    #[arg(long)]
    full: bool,
    /// Limits the records that are read from the source to this many bytes per second, such as 50MB
    #[arg(long, value_name = "RATE", value_parser = parse_byte_rate, requires = "full")]
    throttle: Option<u64>,
    /// Reports a copy as behind if it takes longer to get what the other cluster had at the start
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_ms)]
    catch_up_timeout: i64,
}

impl Verify {
    pub(crate) async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        status(kafka).await?;
        let request = json!({
            "action": "verify",
            "id": SystemRandom.u64(),
            "full": self.full,
            "throttle_bytes_per_second": self.throttle,
            "catch_up_ms": self.catch_up_timeout,
        });
        let mut progress = Progress::new(true);
        // The node holds each request for a moment while it is not done.
        let report = loop {
            let report = send(kafka, &request).await?;
            if report["is_done"] == true {
                break report;
            }
            progress.show(|| progress_line(&report));
        };
        drop(progress);
        let count = number(&report, "difference_count");
        let printed = if out.is_json { out.json(&report) } else { print(out, &report, self.full) };
        match count {
            0 => printed,
            // A closed pipe must not hide a difference.
            _ => Err(Failure::Failed(format!("the verification found {}", counted(count, "difference")))),
        }
    }
}

fn number(report: &Value, field: &str) -> u64 {
    report[field].as_u64().unwrap_or(0)
}

fn progress_line(report: &Value) -> String {
    let total = number(report, "total_offsets");
    if total == 0 {
        return "comparing offsets and metadata".to_owned();
    }
    let share = |of: u64| {
        u128::from(number(report, "compared_offsets").min(total)) * u128::from(of) / u128::from(total)
    };
    let (bar, bytes) =
        ("#".repeat(share(BAR_COLUMNS) as usize), format_bytes(number(report, "compared_bytes")));
    format!("[{bar:<width$}] {}%, {bytes}", share(100), width = BAR_COLUMNS as usize)
}

fn print(out: &mut Output, report: &Value, is_full: bool) -> Result<(), Failure> {
    let tolerated = items(report, "tolerated");
    for message in tolerated.iter().filter_map(|it| it["message"].as_str()) {
        out.done(&format!("tolerated: {message}"), report)?;
    }
    match number(report, "tolerated_count").saturating_sub(tolerated.len() as u64) {
        0 => {}
        more => out.done(&format!("tolerated: {more} more are not listed."), report)?,
    }
    let differences = items(report, "differences");
    for message in differences.iter().filter_map(|it| it["message"].as_str()) {
        out.done(message, report)?;
    }
    match number(report, "difference_count").saturating_sub(differences.len() as u64) {
        0 if differences.is_empty() => {
            let (topics, partitions) = (number(report, "topics"), number(report, "partitions"));
            let depth = if is_full { "all records" } else { "the first and last batches" };
            let compared =
                format!("{}, {} and {depth}", counted(topics, "topic"), counted(partitions, "partition"));
            let other = if tolerated.is_empty() { "" } else { " other" };
            out.done(&format!("No{other} difference was found in {compared}."), report)?;
        }
        0 => {}
        more => out.done(&format!("{more} more are not listed."), report)?,
    }
    out.flush()?;
    for what in items(report, "not_compared").iter().filter_map(Value::as_str) {
        note(&format!("not compared: {what}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_the_share_of_the_offsets() {
        let line = |done: u64| progress_line(&json!({"total_offsets": 200, "compared_offsets": done}));
        assert!(line(100).starts_with("[###############               ] 50%"));
        assert!(line(900).starts_with("[##############################] 100%"));
    }
}
