//! Ensemble membership as ZooKeeper clients see it, in the znode `/zookeeper/config`.
//!
//! The quorum owns the voter set, which is stored in the log. The other fields of a `server.N` entry, and the observers, come
//! from the leader's configuration files and from the znode itself.
//!
//! | file | owns |
//! |---|---|
//! | `member` | one server entry |
//! | `list` | all entries: the znode's text and the actual membership |
//! | `config_znode` | keeps the znode up to date, on the leader |
//! | `reconfig` | computes the member list that a reconfig request produces |
//! | `votes` | the steps from one voter set to another |
//! | `apply_reconfig` | executes a reconfig, on the leader |
//! | `forward_reconfig` | forwards a reconfig to the leader |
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
pub(crate) use config_znode::publish;
pub(crate) use forward_reconfig::serve;
pub use list::Members;
pub use member::{Member, Role};
pub(crate) use rejoin::rejoin_after_recovery;
pub use watch::{MemberList, MembershipWatch};

/// A server's membership configuration.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The `server.N` entries, or their equivalent from `controller.quorum.voters`. Empty on a standalone or joining server.
    pub named: Members,
    /// `reconfigEnabled`: reconfig requests determine the membership, and the entries are used only for bootstrap.
    pub by_reconfig: bool,
    /// `standaloneEnabled`: a server without peers runs in standalone mode. Otherwise it leads an ensemble of one.
    pub standalone: bool,
    /// The lowest version of the first `/zookeeper/config` of a new ensemble.
    pub first_version: i64,
}
