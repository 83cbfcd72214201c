//! `link verify`: compares this cluster with the source of its link. A node does the work, and stops soon after this command does.

use crate::failure::Failure;
use crate::link::{parse_ms, send, status, unsigned};
use crate::link_report::to_json;
use crate::output::{Output, counted, note};
use crate::progress::Progress;
use crate::quota::parse_byte_rate;
use crate::units::format_bytes;
use base::{Random as _, SystemRandom};
use client::kafka::Kafka;
use link_api::{LinkRequest, VerifyOptions, VerifyReport};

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
        let request = LinkRequest::Verify(VerifyOptions {
            id: SystemRandom.u64(),
            full: self.full,
            throttle_bytes_per_second: self.throttle,
            catch_up_ms: unsigned(self.catch_up_timeout)?,
            ..VerifyOptions::default()
        });
        let mut progress = Progress::new(true);
        // The node holds each request for a moment while it is not done.
        let report = loop {
            let report: VerifyReport = send(kafka, &request).await?;
            if report.is_done {
                break report;
            }
            progress.show(|| progress_line(&report));
        };
        drop(progress);
        let count = report.difference_count;
        let printed = if out.is_json { out.json(&to_json(&report)) } else { print(out, &report, self.full) };
        match count {
            0 => printed,
            // A closed pipe must not hide a difference.
            _ => Err(Failure::Failed(format!("the verification found {}", counted(count, "difference")))),
        }
    }
}

fn progress_line(report: &VerifyReport) -> String {
    let total = report.total_offsets;
    if total == 0 {
        return "comparing offsets and metadata".to_owned();
    }
    let share = |of: u64| u128::from(report.compared_offsets.min(total)) * u128::from(of) / u128::from(total);
    let (bar, bytes) = ("#".repeat(share(BAR_COLUMNS) as usize), format_bytes(report.compared_bytes));
    format!("[{bar:<width$}] {}%, {bytes}", share(100), width = BAR_COLUMNS as usize)
}

fn print(out: &mut Output, report: &VerifyReport, is_full: bool) -> Result<(), Failure> {
    let mut lines: Vec<String> =
        report.tolerated.iter().map(|it| format!("tolerated: {}", it.message)).collect();
    if let more @ 1.. = report.tolerated_count.saturating_sub(report.tolerated.len()) {
        lines.push(format!("tolerated: {more} more are not listed."));
    }
    lines.extend(report.differences.iter().map(|it| it.message.clone()));
    if let more @ 1.. = report.difference_count.saturating_sub(report.differences.len()) {
        lines.push(format!("{more} more are not listed."));
    }
    if report.difference_count == 0 {
        let depth = if is_full { "all records" } else { "the first and last batches" };
        let (topics, partitions) = (counted(report.topics, "topic"), counted(report.partitions, "partition"));
        let other = if report.tolerated.is_empty() { "" } else { " other" };
        lines.push(format!("No{other} difference was found in {topics}, {partitions} and {depth}."));
    }
    lines.iter().try_for_each(|line| out.done(line, &serde_json::Value::Null))?;
    out.flush()?;
    report.not_compared.iter().for_each(|what| note(&format!("not compared: {what}")));
    report
        .remedies
        .iter()
        .for_each(|command| note(&format!("next: `{command}` replaces what differs with the source's")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_the_share_of_the_offsets() {
        let line = |done: u64| {
            progress_line(&VerifyReport { total_offsets: 200, compared_offsets: done, ..Default::default() })
        };
        assert!(line(100).starts_with("[###############               ] 50%"));
        assert!(line(900).starts_with("[##############################] 100%"));
    }
}
