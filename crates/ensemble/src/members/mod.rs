//! Who belongs to the ensemble, in ZooKeeper's words: the znode `/zookeeper/config`.
//!
//! Who votes is the quorum's affair, and stands in the log. What else a line `server.N` says, and who follows without a vote, comes from the
//! files of the leader and from the znode itself.
//!
//! | file | owns |
//! |---|---|
//! | `member` | one line |
//! | `list` | all of them: the znode's text, and what is true of it |
//! | `config_znode` | keeps the znode true, on the node that leads |
//! | `reconfig` | what ZooKeeper's operation reconfig makes of a list |
//! | `votes` | the way from one set of voters to another one |
//! | `apply_reconfig` | carries a reconfig out, on the node that leads |
//! | `forward_reconfig` | brings one to that node |
//! | `watch` | the committed membership, for the task that applies it to files and listeners |
//! | `rejoin` | restores this node's vote after a forced recovery |
mod apply_reconfig;
mod config_znode;
mod forward_reconfig;
mod list;
mod member;
mod reconfig;
mod rejoin;
mod votes;
mod watch;

pub use apply_reconfig::ReconfigError;
pub(crate) use apply_reconfig::ReconfigState;
pub(crate) use config_znode::tell;
pub(crate) use forward_reconfig::serve;
pub use list::Members;
pub use member::{Member, Role};
pub(crate) use rejoin::rejoin_after_recovery;
pub use watch::{MemberList, MembershipWatch};

/// What a server is told about the members of its ensemble.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The lines `server.N`, or what `controller.quorum.voters` says in their place. Empty on a server that is alone, or that joins others.
    pub named: Members,
    /// `reconfigEnabled`: the operation reconfig decides who belongs to the ensemble, and the lines only begin it.
    pub by_reconfig: bool,
    /// `standaloneEnabled`: a server that has no others runs alone. Without it such a server leads an ensemble of one.
    pub standalone: bool,
    /// The lowest version of the first `/zookeeper/config` of a new ensemble.
    pub first_version: i64,
}
