//! What one append brings, in the pieces in which it is written and cached.
//!
//! The system takes longer over a slice of a vectored write than a copy of a small batch does, and a batch is two slices. So small batches that
//! come together, as those of the znode log do by the hundred, are joined.
use crate::batch::Batch;
use bytes::Bytes;
use std::io::IoSlice;

/// Batches up to this size are worth a copy.
pub(crate) const COPIED_MAX: usize = 2048;
/// No piece is joined of more, so that a cache can let go of a large append bit by bit.
const JOINED_MAX: usize = 32 << 10;

/// One batch, or several small ones that follow each other.
pub(crate) struct Piece<'a> {
    /// At least one.
    pub(crate) batches: &'a [Batch],
    /// The bytes of all, if they are several.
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
