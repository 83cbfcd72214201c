//! What a Kafka cluster loses when znodes of its metadata are deleted, under any chroot.
use crate::failure::Failure;
use crate::output::{counted, listed};
use client::zookeeper::ZooKeeper;
use std::collections::BTreeSet;

const TOPICS: &str = "/brokers/topics";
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

/// Describes the Kafka metadata among `paths`, if there is any.
pub(crate) async fn losses(session: &mut ZooKeeper, paths: &[&str]) -> Result<Option<String>, Failure> {
    let matches: Vec<_> = paths.iter().flat_map(|path| classify(path)).collect();
    let roots: BTreeSet<&str> = matches.iter().map(|it| it.0).collect();
    // Applications use names like `/config/users` too.
    let probes: Vec<String> = roots.iter().map(|root| format!("{root}{TOPICS}")).collect();
    let probed = roots.into_iter().zip(session.stats(&probes).await?);
    let roots: BTreeSet<&str> = probed
        .filter(|(_, stat)| !stat.as_ref().is_err_and(client::Error::is_missing))
        .map(|it| it.0)
        .collect();
    let (mut topics, mut contents) = (BTreeSet::new(), BTreeSet::new());
    for (_, path, content) in matches.into_iter().filter(|it| roots.contains(it.0)) {
        topics.extend(
            path.strip_prefix(TOPICS).and_then(|it| it.strip_prefix('/')).filter(|it| !it.contains('/')),
        );
        contents.insert(content.to_owned());
    }
    let records = (!topics.is_empty())
        .then(|| format!("all records of {} ({})", counted(topics.len(), "topic"), listed(&topics)));
    Ok((!contents.is_empty()).then(|| listed(records.into_iter().chain(contents))))
}

/// Each way to split a path into a chroot and a path of Kafka's layout, with that path's content.
fn classify(path: &str) -> impl Iterator<Item = (&str, &str, &'static str)> {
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
