//! The metadata of a cluster link, through which this cluster copies another one, its source.
//!
//! The crate `link-api` has the payloads of the znodes. `view` reads them, and `writes` and `copied` change them. The crate `link`
//! runs the link, through the interfaces in `service`.
//!
//! Invariant: in every state at most one of the two clusters orders the writes that this cluster acknowledges.
//! Tested in `crates/link/src/transition/model.rs`.

mod copied;
mod service;
mod view;
mod writes;

pub use link_api::*;
pub use service::*;
pub(crate) use view::LinkItem;
pub use view::{LinkView, group_pattern, topic_pattern};
