//! `topic delete-records`: advances the start offsets of partitions.
//!
//! Invariants: only the confirmed offsets are deleted, even if records arrive during the prompt. A position beyond the end is an
//! error, because a typing mistake must not delete everything.
use crate::failure::Failure;
use crate::output::{Output, counted};
use crate::position::{self, Position};
use crate::terminal::Confirmation;
use crate::time;
use base::{Clock as _, SystemClock};
use client::kafka::{Isolation, Kafka, OffsetSpec};
use serde_json::json;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DeleteRecords {
    /// The topic
    topic: String,
    /// The first record to keep: an offset, -10 for the last ten, @2026-03-01T08:30, @-7d, or end to keep none
    #[arg(long, value_name = "POSITION", allow_negative_numbers = true, value_parser = Position::parse)]
    before: Position,
    /// Only these partitions; required with an offset if the topic has several
    #[arg(short, long, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Shows the new start offsets without deleting anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DeleteRecords {
    pub(crate) async fn run(self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let DeleteRecords { topic, before, partition: chosen, dry_run, confirmation } = self;
        let partitions = position::partitions(kafka, &topic, &chosen).await?;
        match before {
            Position::Offset(1..) if chosen.is_empty() && partitions.len() > 1 => {
                return Err(Failure::Usage(format!(
                    "each partition of {topic} has its own offsets; add --partition"
                )));
            }
            Position::Time(ms) => {
                time::check_past(ms, SystemClock::new().wall_ms()).map_err(Failure::Usage)?;
            }
            _ => {}
        }
        let starts = kafka.offsets(&topic, &partitions, OffsetSpec::Start, Isolation::Uncommitted).await?;
        let kept = before.find(kafka, &topic, &partitions, Isolation::Uncommitted).await?;
        if let Position::Offset(offset) = before
            && let Some((index, range)) = kept.iter().find(|(_, range)| range.end < offset)
        {
            return Err(Failure::Failed(format!(
                "nothing was deleted, because {topic}-{index} ends at offset {}; --before end deletes all records",
                range.end
            )));
        }
        let plan: Vec<_> = kept
            .iter()
            .filter_map(|(index, range)| Some((*index, *starts.get(index)?, range.start)))
            .collect();
        let count = plan.iter().map(|(_, from, to)| to.saturating_sub(*from)).fold(0, i64::saturating_add);
        if !dry_run && count > 0 {
            confirmation.to(&format!("delete up to {} of {topic}", counted(count, "record")))?;
        }
        let mut rows = Vec::new();
        for (index, from, to) in plan {
            match if dry_run || to <= from { Ok(to) } else { kafka.delete_records(&topic, index, to).await } {
                Ok(to) => {
                    rows.push(json!({"topic": topic, "partition": index, "old_start": from, "new_start": to}))
                }
                Err(error) => {
                    // The completed partitions are shown, but a closed pipe must not hide the failure.
                    let _printed = out.show(&rows.into());
                    return Err(error.into());
                }
            }
        }
        out.show(&rows.into())
    }
}
