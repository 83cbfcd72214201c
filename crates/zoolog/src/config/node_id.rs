//! The number of a node that is told none: that of the data in its folders. So a lone node that had one, and a copy of its folder, need no `node.id`;
//! neither does a broker for which Kafka 3 made a number up, from 1001 on.
use super::zoo::ZooSettings;
use base::Disk;
use settings::BrokerConfig;
use std::path::PathBuf;

/// The number that the data says, unless lines name the members and it is none of theirs. The folder of the znodes comes first.
pub(super) fn of_data(disk: &dyn Disk, zoo: &ZooSettings, pairs: &[(String, String)]) -> Option<i32> {
    // Settings that make no sense are told of when the broker's are read.
    let (broker, _) = BrokerConfig::from_file(pairs.to_vec()).ok()?;
    let zookeeper = zoo.data_log_dir.iter().chain(&zoo.data_dir).cloned();
    let kafka = broker.metadata_log_dir.iter().chain(&broker.log_dirs).map(PathBuf::from);
    let id = zookeeper.chain(kafka).find_map(|dir| node::number_in(disk, &dir))?;
    let voters = broker.quorum_voters.iter().map(|voter| voter.id);
    let named: Vec<i32> = zoo.members.keys().copied().chain(voters).collect();
    let may_be = id >= 0 && (named.is_empty() || zoo.is_observer || named.contains(&id));
    may_be.then_some(id)
}
