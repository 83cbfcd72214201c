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

/// The top-level znodes of Kafka's layout, with the children that belong to Kafka if applications may have others.
const ROOTS: [(&str, &[&str]); 15] = [
    (
        "admin",
        &["balance", "delete_topics", "node_states", "preferred_replica_election", "reassign_partitions"],
    ),
    ("brokers", &["ids", "remote", "seqid", "topics"]),
    ("cluster", &["id", "incarnations", "level", "link", "schema_ids"]),
    ("config", &["brokers", "changes", "client-metrics", "clients", "groups", "ips", "topics", "users"]),
    ("controller", &[]),
    ("controller_epoch", &[]),
    ("delegation_token", &[]),
    ("feature", &[]),
    ("isr_change_notification", &[]),
    ("kafka-acl", &[]),
    ("kafka-acl-changes", &[]),
    ("kafka-acl-extended", &[]),
    ("kafka-acl-extended-changes", &[]),
    ("latest_producer_id_block", &[]),
    ("log_dir_event_notification", &[]),
];

/// Whether a path below Kafka's chroot is part of its metadata.
pub fn is_metadata(path: &str) -> bool {
    let mut names = path.split('/').skip(1);
    let (root, child) = (names.next(), names.next());
    ROOTS.iter().any(|(name, own)| {
        Some(*name) == root && (own.is_empty() || child.is_some_and(|it| own.contains(&it)))
    })
}

/// Whether a path below Kafka's chroot is a parent that Kafka shares with applications.
pub fn is_shared_root(path: &str) -> bool {
    // Kafka still creates the parent of its former consumer groups.
    path == "/consumers"
        || ROOTS.iter().any(|(name, own)| path.strip_prefix('/') == Some(name) && !own.is_empty())
}
