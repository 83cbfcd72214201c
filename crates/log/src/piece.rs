//! Splits the batches of one append into the pieces in which they are written and cached.
//!
//! An additional slice in a vectored write costs the kernel more than copying a small batch, and each batch is two slices. So
//! consecutive small batches, which the znode log appends by the hundred, are joined.
use crate::batch::Batch;
use bytes::Bytes;
use std::io::IoSlice;

/// Batches up to this size are worth a copy.
pub(crate) const COPIED_MAX: usize = 2048;
/// The maximum size of a joined piece, so that the cache can evict a large append gradually.
const JOINED_MAX: usize = 32 << 10;

/// One batch, or several consecutive small ones.
pub(crate) struct Piece<'a> {
    /// At least one.
    pub(crate) batches: &'a [Batch],
    /// The concatenated bytes, if there are several batches.
    pub(crate) joined: Option<Bytes>,
}

impl<'a> Piece<'a> {
    /// The pieces of these batches, in their order.
    pub(crate) fn all_of(mut batches: &'a [Batch]) -> impl Iterator<Item = Piece<'a>> {
        std::iter::from_fn(move || {
            let mut size = 0;
            let joins = |batch: &&Batch| {
                size += batch.size();
                batch.size() <= COPIED_MAX && size <= JOINED_MAX
            };
            let (piece, rest) = batches.split_at_checked(batches.iter().take_while(joins).count().max(1))?;
            batches = rest;
            Some(Piece { batches: piece, joined: (piece.len() > 1).then(|| join(piece)) })
        })
    }

    /// How many bytes it has.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.joined.as_ref().map_or_else(|| self.batches.iter().map(Batch::size).sum(), Bytes::len)
    }

    /// Its bytes; the second slice may be empty.
    #[inline]
    pub(crate) fn slices(&self) -> [IoSlice<'_>; 2] {
        match (&self.joined, self.batches) {
            (None, [batch]) => [IoSlice::new(batch.head()), IoSlice::new(batch.body())],
            (joined, _) => [IoSlice::new(joined.as_deref().unwrap_or_default()), IoSlice::new(&[])],
        }
    }
}

fn join(batches: &[Batch]) -> Bytes {
    let mut bytes = Vec::with_capacity(batches.iter().map(Batch::size).sum());
    for batch in batches {
        bytes.extend_from_slice(batch.head());
        bytes.extend_from_slice(batch.body());
    }
    bytes.into()
}
