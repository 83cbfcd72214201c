//! What a Kafka cluster loses when znodes of its metadata are deleted, under any chroot.
use crate::failure::Failure;
use crate::output::{counted, listed};
use client::zookeeper::ZooKeeper;
use client::zookeeper::kafka_layout::{TOPICS, classify};
use std::collections::BTreeSet;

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
