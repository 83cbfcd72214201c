//! The JSON of a cluster link, shared by the nodes and the command line.
//!
//! `record` has the states and the payloads of the link's znodes, and `hold` the reasons for holding a topic. `request` has the
//! commands, and `status`, `groups` and `verification` their results and the messages between nodes.

mod groups;
mod hold;
mod record;
mod request;
mod status;
mod verification;

pub use groups::*;
pub use hold::Hold;
pub use record::*;
pub use request::*;
pub use status::*;
pub use verification::*;
