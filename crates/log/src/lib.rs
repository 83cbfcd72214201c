//! Record batches, segments, indexes, recovery, compaction and retention, in Kafka's on-disk format (record
//! batch v2).
//!
//! A [`Log`] is one partition directory. A [`LogDir`] is one entry of `log.dirs`, with its lock,
//! `meta.properties`, checkpoints and [`Journal`]. This crate knows no other nodes and no
//! settings beyond [`LogConfig`].
//!
//! An uncompressed record costs one CRC pass and one structural pass, without allocation or copy: a batch
//! stays a slice of its request until one vectored write appends it. The example `append_cost` measures 30 to
//! 40 ns to validate 100 bytes and 70 ns for 1 KiB. Compressed records are validated through a fixed-size
//! window. The tail cache copies batches of up to 2 KiB and keeps only the position of larger ones.
mod aborted;
mod append;
pub mod batch;
pub mod builder;
mod checked;
pub mod checkpoint;
pub mod cleaner;
mod comparison;
pub mod compression;
pub mod config;
pub mod dir;
mod earlier_batches;
mod epoch_check;
mod epoch_recovery;
pub mod epochs;
pub mod error;
pub mod examine;
mod extent;
mod flush;
pub mod guard;
pub mod header;
pub mod id;
pub mod identity;
mod index;
mod integrity;
mod journal;
mod jump;
mod load;
mod lz4_reader;
mod marker;
pub mod meta;
mod notice;
mod offset_checksum;
mod offset_map;
pub mod partition_dir;
pub mod partition_log;
mod piece;
mod preload;
pub mod producer;
mod producer_snapshot;
pub mod read;
pub mod records;
mod repetition;
mod replay;
mod retention;
mod roll;
mod scan;
mod segment;
mod segment_ends;
mod set_aside;
mod space;
mod superseded_epochs;
pub mod tail;
mod tiering;
pub mod timestamps;
mod truncate;
mod trusted;
mod uploaded_end;
pub mod validate;
mod varint;
mod verify;
mod walk;
mod writers;
mod zstd_reader;

pub use aborted::Aborted;
pub use batch::{Batch, BatchIter};
pub use builder::{BatchBuilder, EncodedHeaders};
pub use checked::{CheckedBatches, CorruptBatch};
pub use checkpoint::TopicPartition;
pub use cleaner::{Cleanable, Cleaned};
pub use comparison::{Conflict, SAMPLES_MAX, Sample, may_be_same_batch};
pub use compression::{Codec, Compression};
pub use config::{CleanupPolicy, LogConfig, Retention, TimestampType};
pub use dir::{Checkpoint, FoundLog, LogDir, LogDirError};
pub use epoch_recovery::differ_in_one_bit;
pub use epochs::EpochStart;
pub use error::LogError;
pub use examine::{Damage, Examined, ReadableRemainder, Trust};
pub use guard::{Candidate, Guard};
pub use header::{BatchHeader, HeaderFault};
pub use identity::Identity;
pub use integrity::{IntegrityMetrics, Scrubbed};
pub use journal::Journal;
pub use marker::{Marker, MarkerOutcome};
pub use meta::MetaProperties;
pub use notice::Notice;
pub use offset_map::key_hash;
pub use partition_dir::{partition_of, topic_id_in};
pub use partition_log::{AppendInfo, Log, LogOptions};
pub use producer::{AppendOrigin, ProducerEntry};
pub use read::{FetchData, ReadLimits, ZeroCopyData, ZeroCopyFile, ZeroCopyRead};
pub use records::{RecordFault, RecordHeader, RecordView, Records, Scratch};
pub use set_aside::SetAsideFile;
pub use tail::TailBudget;
pub use tiering::{ProducerSnapshot, SegmentInfo};
pub use timestamps::TimestampOffset;
pub use uploaded_end::UploadedEnd;
pub use validate::{BatchError, RecordError, Rules, validate};
pub use walk::LogEntry;
pub use writers::WriterSpan;
