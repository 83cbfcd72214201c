//! Reads an lz4 frame in place, with a thread-local context. The library's own reader copies its input, allocates buffers for
//! each frame, and accepts a frame without an end mark.
#![allow(unsafe_code, reason = "calls liblz4")]
use lz4::liblz4::{
    LZ4F_VERSION, LZ4F_createDecompressionContext, LZ4F_decompress, LZ4F_freeDecompressionContext,
    LZ4FDecompressionContext, check_error,
};
use std::cell::Cell;
use std::io::{self, Read};

thread_local! {
    /// A context that has finished a frame and is ready for the next. It holds two blocks: 128 KiB with Kafka's clients, 8 MiB at
    /// most.
    static CONTEXT: Cell<Option<Context>> = const { Cell::new(None) };
}

struct Context(LZ4FDecompressionContext);

impl Context {
    fn new() -> io::Result<Context> {
        let mut context = LZ4FDecompressionContext(std::ptr::null_mut());
        // SAFETY: the call writes one pointer to a place that outlives it.
        check_error(unsafe { LZ4F_createDecompressionContext(&mut context, LZ4F_VERSION) })?;
        Ok(Context(context))
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the library created the context, and this is its only owner.
        unsafe { LZ4F_freeDecompressionContext(self.0) };
    }
}

/// Why Kafka's Java client cannot read a frame that liblz4 can (`Lz4BlockOutputStream.FLG`). Only producers are held to this, because
/// stored batches must stay readable.
pub(crate) fn unsupported_feature(frame: &[u8]) -> Option<&'static str> {
    const INDEPENDENT_BLOCKS: u8 = 1 << 5;
    const DICTIONARY_ID: u8 = 1;
    match frame {
        [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & INDEPENDENT_BLOCKS == 0 => Some(
            "Kafka's consumers cannot read an lz4 frame with linked blocks; compress with independent blocks",
        ),
        [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & DICTIONARY_ID != 0 => {
            Some("Kafka's consumers cannot read an lz4 frame with a dictionary ID")
        }
        _ => None,
    }
}

/// Decompresses the first frame. As in Kafka, any data after it is ignored.
pub(crate) struct Lz4Reader<'a> {
    rest: &'a [u8],
    /// None after the frame's end, and after an error.
    context: Option<Context>,
}

impl<'a> Lz4Reader<'a> {
    pub(crate) fn new(input: &'a [u8]) -> io::Result<Lz4Reader<'a>> {
        Ok(Lz4Reader { rest: input, context: Some(CONTEXT.take().map_or_else(Context::new, Ok)?) })
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(context) = self.context.take_if(|_| !buffer.is_empty()) {
            let (mut produced, mut consumed) = (buffer.len(), self.rest.len());
            let (to, from) = (buffer.as_mut_ptr(), self.rest.as_ptr());
            // SAFETY: both pointers are valid for the lengths passed with them. Without options, the library copies any data that
            // it needs later.
            let missing = check_error(unsafe {
                LZ4F_decompress(context.0, to, &mut produced, from, &mut consumed, std::ptr::null())
            })?;
            self.rest = self.rest.get(consumed..).unwrap_or_default();
            match (missing, consumed + produced) {
                (0, _) => CONTEXT.set(Some(context)),
                (_, 0) => {
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "truncated lz4 frame"));
                }
                _ => self.context = Some(context),
            }
            if produced > 0 {
                return Ok(produced);
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Batch, BatchBuilder, BatchError, BatchHeader, Codec, LogConfig, Rules, Scratch, validate};
    use lz4::{BlockMode, BlockSize, EncoderBuilder};
    use std::io::Write;

    /// A batch of one record, in a frame that `edit` may change.
    fn batch(value_bytes: usize, mode: BlockMode, edit: fn(&mut Vec<u8>)) -> Batch {
        let mut builder = BatchBuilder::new(0);
        builder.append(0, None, Some(&vec![7; value_bytes]), &[]).expect("a record");
        let plain = builder.build().expect("a batch");
        let mut encoder = EncoderBuilder::new().block_mode(mode).build(Vec::new()).expect("an encoder");
        encoder.write_all(plain.body()).expect("compresses");
        let (mut frame, _) = encoder.finish();
        edit(&mut frame);
        Batch::assemble(BatchHeader { attributes: Codec::Lz4.number(), ..*plain.header() }, frame.into())
    }

    #[test]
    fn producers_are_held_to_kafkas_decoder_but_stored_batches_stay_readable() {
        let check = |batch: &Batch| validate(&batch.to_bytes(), &Rules::new(&LogConfig::default(), 0));
        let is_rejected = |batch: &Batch, feature: &str| matches!(check(batch), Err(BatchError::Undecodable(reason)) if reason.contains(feature));
        for value_bytes in [10, 200_000] {
            check(&batch(value_bytes, BlockMode::Independent, |_| {})).expect("independent blocks");
            let linked = batch(value_bytes, BlockMode::Linked, |_| {});
            assert!(is_rejected(&linked, "linked blocks"));
            let mut scratch = Scratch::new();
            let record = linked.records(&mut scratch).expect("records").next().expect("one").expect("valid");
            assert_eq!(record.value.map(<[u8]>::len), Some(value_bytes));
        }
        assert!(is_rejected(&batch(10, BlockMode::Independent, |frame| frame[4] |= 1), "dictionary"));
    }

    #[test]
    fn context_is_reusable_after_valid_and_corrupt_frames() {
        let content: Vec<u8> = (0..300_000_u32).map(|at| (at / 7) as u8).collect();
        for size in [BlockSize::Max64KB, BlockSize::Max4MB, BlockSize::Max256KB] {
            for (mode, content_size) in
                [(BlockMode::Linked, content.len() as u64), (BlockMode::Independent, 0)]
            {
                let mut builder = EncoderBuilder::new();
                builder.block_size(size.clone()).block_mode(mode).content_size(content_size);
                let mut encoder = builder.build(Vec::new()).expect("an encoder");
                encoder.write_all(&content).expect("compresses");
                let (frame, _) = encoder.finish();
                let expand = |input: &[u8]| Codec::Lz4.expand(input, 1 << 20).ok().flatten();
                assert!(expand(&frame).is_some_and(|found| found == content));
                assert_eq!(expand(&frame[..frame.len() / 2]), None);
                assert_eq!(Codec::Lz4.expand(&frame, 10), Ok(None), "left in the middle");
                assert!(expand(&[&frame[..], b"more"].concat()).is_some_and(|found| found == content));
            }
        }
    }
}
