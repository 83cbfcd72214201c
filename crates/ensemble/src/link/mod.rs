//! What a cluster link needs of the ensembles at its two ends to copy the tree.
//!
//! `state` is a tree's durable role in a link, `protocol` has the messages between the clusters, and `feed` reads the source's log.
//! The crate `history` fences the source, and `link` makes the copy.
mod feed;
mod protocol;
mod state;

pub use feed::transaction_of;
pub use protocol::{Chunk, Position, Promotion, ReadStart, Rejection, TreeRequest, TreeResponse};
pub use state::{Fence, Following, Origin, STATE_ZNODE, StoredState, TreeState};
