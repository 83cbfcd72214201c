//! Checks the batches that another cluster returns.
use super::requests::OFFSET_MAX;
use kafka_wire::messages::fetch::PartitionData;
use log::{Batch, BatchHeader, CheckedBatches, may_be_same_batch};

/// The whole batches that end after `offset`, and whether compaction has removed records among them. The append verifies the CRCs.
pub(super) fn new_batches(data: &PartitionData, mut offset: i64) -> Result<(Vec<Batch>, bool), String> {
    if !(0..OFFSET_MAX).contains(&data.high_watermark) {
        return Err(format!("the high watermark is {}", data.high_watermark));
    }
    let (mut batches, mut has_gap) = (Vec::new(), false);
    for batch in
        CheckedBatches::without_crc(data.records.as_ref().map(|it| it.to_bytes()).unwrap_or_default())
    {
        // No CRC covers the base offset. A compaction gap ends at or below the high watermark.
        let checked =
            batch.map_err(|fault| fault.to_string()).and_then(|batch| match batch.header().base_offset {
                base if (0..=offset.max(data.high_watermark)).contains(&base) => Ok(batch),
                base => Err(format!("a batch has base offset {base}")),
            });
        match checked {
            Ok(batch) if batches.is_empty() && batch.header().next_offset() <= offset => {}
            Ok(batch) => {
                has_gap |= i64::from(batch.header().record_count) < batch.header().next_offset() - offset;
                offset = batch.header().next_offset();
                batches.push(batch);
            }
            Err(reason) if batches.is_empty() => return Err(reason),
            Err(_) => break,
        }
    }
    Ok((batches, has_gap))
}

/// Whether the source's batch can be the result of writing the local one back. The source builds markers itself, and may set
/// the timestamp or change the compression.
pub(crate) fn may_be_written_back(local: &BatchHeader, source: &BatchHeader) -> bool {
    let is_rebuilt = source.is_control() || source.is_log_append_time() || source.codec() != local.codec();
    may_be_same_batch(local, &BatchHeader { crc: if is_rebuilt { local.crc } else { source.crc }, ..*source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    fn parse(offsets: &[i64], from: i64, high_watermark: i64) -> Result<(usize, bool), String> {
        let batch = |offset: &i64| {
            let mut builder = BatchBuilder::new(0);
            builder.append(0, None, Some(b"value"), &[]).unwrap();
            let mut batch = builder.build().unwrap();
            batch.set_base_offset(*offset);
            batch.to_bytes()
        };
        let bytes: bytes::Bytes = offsets.iter().flat_map(batch).collect();
        let data = PartitionData { high_watermark, records: Some(bytes.into()), ..Default::default() };
        new_batches(&data, from).map(|(batches, has_gap)| (batches.len(), has_gap))
    }

    #[test]
    fn gaps_are_accepted_only_below_the_high_watermark() {
        assert_eq!(parse(&[4, 5, 6], 5, 6), Ok((2, false)));
        assert_eq!(parse(&[5, 8], 5, 9), Ok((2, true)));
        assert_eq!(parse(&[5, 80], 5, 9), Ok((1, false)));
        assert!(parse(&[i64::MAX], 5, 9).is_err());
        assert!(parse(&[-1], 5, 9).is_err());
        assert!(parse(&[5], 5, i64::MAX).is_err());
    }
}
