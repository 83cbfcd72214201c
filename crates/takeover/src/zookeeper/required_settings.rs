//! Finds data that Apache ZooKeeper accepts only with a setting, which its service may have had as a `-D` option.
use crate::znodes::data_length;
use history::znodes::Znodes;
use tree::Owner;

/// What a tree reveals about its server's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredSettings {
    /// The znode with the most data, and its size in bytes.
    pub largest: Option<(String, usize)>,
    /// A znode with a TTL.
    pub with_ttl: Option<String>,
    /// A znode with a `sasl` ACL entry.
    pub with_sasl_acl: Option<String>,
}

impl RequiredSettings {
    pub(crate) fn of(znodes: &Znodes) -> RequiredSettings {
        let all = || znodes.nodes.iter();
        let largest = all().max_by_key(|(_, node)| data_length(node));
        let with_ttl = all().find(|(_, node)| matches!(Owner::from_raw(node.owner), Owner::Ttl(_)));
        let with_sasl_acl = all().find(|(_, node)| {
            node.acl.iter().flat_map(|acl| acl.entries()).any(|it| &*it.id.scheme == "sasl")
        });
        RequiredSettings {
            largest: largest.map(|(path, node)| (path.to_string(), data_length(node))),
            with_ttl: with_ttl.map(|(path, _)| path.to_string()),
            with_sasl_acl: with_sasl_acl.map(|(path, _)| path.to_string()),
        }
    }
}
