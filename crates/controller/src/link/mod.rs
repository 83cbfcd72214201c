//! The metadata of a cluster link, through which this cluster copies another one, its source.
//!
//! - `record` has the states and the payloads of the znodes, `view` reads them and `writes` changes them.
//! - `request`, `status`, `groups` and `verification` have the JSON messages between the CLI, the link's driver and the nodes.
//!
//! The crate `link` runs the link. Invariant: in every state at most one of the two clusters orders the writes that this
//! cluster acknowledges.
//! Tested in `crates/link/src/transition/model.rs`.
mod copied;
mod groups;
mod key_removals;
mod record;
mod request;
mod status;
mod verification;
mod view;
mod writes;

pub use groups::*;
pub use key_removals::KeyRemoval;
pub use record::*;
pub use request::*;
pub use status::*;
pub use verification::*;
pub(crate) use view::LinkItem;
pub use view::LinkView;
