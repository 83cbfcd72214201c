//! Requires a confirmation for changes whose effect the user may not expect, such as writes to Kafka's znodes.
//!
//! Such a request fails with status 428 and a warning, and succeeds when it is repeated with that warning in `confirm`. If the warning
//! has changed in between, it needs a new confirmation. The console's pages always send `confirm`, at first empty. A request
//! without that field comes from a script and is applied at once.
use super::RequestContext;
use super::problem::Problem;
use client::zookeeper::kafka_layout::{TOPICS, classify};
use controller::layout::DELETE_TOPICS;
use hyper::StatusCode;
use std::collections::BTreeSet;

/// How many topics a warning names.
const NAMES_MAX: usize = 20;
/// How many prefixes of one path are tested for being a Kafka chroot. Each test copies the prefix.
const CHROOTS_MAX: usize = 16;

pub(super) fn require(warning: Option<String>, confirm: Option<&str>) -> Result<(), Problem> {
    match warning {
        Some(warning) if confirm.is_some_and(|text| text != warning) => {
            Err(Problem::new(StatusCode::PRECONDITION_REQUIRED, warning))
        }
        _ => Ok(()),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    Create,
    /// Replaces the data, or creates the znode.
    Set,
    Delete,
}

/// What Kafka loses through a write to these znodes. This includes other Kafka clusters that keep their metadata in the tree.
pub(super) fn kafka_losses<'a>(
    context: &RequestContext<'_>,
    write: Write,
    paths: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    // Applications use names like `/config/users` too.
    let is_kafka_root = |root: &str| {
        let path = format!("{root}{TOPICS}");
        context.state.sources.ensemble.read(|view| view.tree().get(&path).is_some())
    };
    let topic_parent = if write == Write::Delete { TOPICS } else { DELETE_TOPICS };
    let (mut topics, mut contents) = (BTreeSet::new(), BTreeSet::new());
    for path in paths {
        let Some((parent, name)) = path.rsplit_once('/') else { continue };
        if parent.strip_suffix(topic_parent).is_some_and(is_kafka_root) {
            topics.insert(name);
        }
        if write != Write::Create {
            contents.extend(classify(path).take(CHROOTS_MAX).filter(|it| is_kafka_root(it.0)).map(|it| it.2));
        }
    }
    let mut sentences = Vec::new();
    if !topics.is_empty() {
        let names = Vec::from_iter(topics.iter().copied().take(NAMES_MAX)).join(", ");
        sentences.push(match topics.len() {
            1 => format!("This permanently deletes the Kafka topic {names} and all its records."),
            count @ ..=NAMES_MAX => {
                format!("This permanently deletes {count} Kafka topics and all their records: {names}.")
            }
            count => format!(
                "This permanently deletes {count} Kafka topics and all their records, including {names}."
            ),
        });
    }
    if !contents.is_empty() {
        let verb = if write == Write::Delete { "deleted" } else { "overwritten" };
        sentences.push(format!("Kafka metadata will be {verb}: {}.", Vec::from_iter(contents).join(", ")));
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
}
