//! Recognizes the znodes of Kafka's metadata under any chroot.

/// The parent of the topics. Every Kafka chroot has it.
pub const TOPICS: &str = "/brokers/topics";
/// Subtrees of Kafka's layout, with their content.
const CONTENTS: [(&[&str], &str); 8] = [
    (&[TOPICS], "partition assignments and states"),
    (&["/brokers/ids", "/controller", "/controller_epoch"], "broker and controller registrations"),
    (&["/config/topics"], "topic settings such as retention"),
    (&["/config/brokers", "/config/groups", "/config/client-metrics"], "dynamic settings"),
    (&["/config/users", "/delegation_token"], "user credentials"),
    (&["/config/users", "/config/clients", "/config/ips"], "quotas"),
    (&["/kafka-acl", "/kafka-acl-extended"], "ACLs"),
    (&["/cluster", "/feature", "/latest_producer_id_block"], "cluster IDs and levels"),
];

/// Each way to split a path into a chroot and a path of Kafka's layout, with that path's content.
pub fn classify(path: &str) -> impl Iterator<Item = (&str, &str, &'static str)> {
    path.match_indices('/').flat_map(|(at, _)| {
        let (root, rest) = path.split_at(at);
        let contains =
            move |tree: &&str| rest.strip_prefix(tree).is_some_and(|it| it.is_empty() || it.starts_with('/'));
        CONTENTS
            .iter()
            .filter(move |(trees, _)| trees.iter().any(contains))
            .map(move |(_, content)| (root, rest, *content))
    })
}
