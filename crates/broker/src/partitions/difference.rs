//! Which topics differ between two views, so that following a view costs what has changed, not what there is.
//!
//! Invariant: a view shares what did not change with the one before; what it doesn't share counts as changed.
use controller::view::{ClusterView, TopicView};
use std::sync::Arc;

/// The topics of a view that another one hasn't, or has in another form. In the order of their names.
pub(super) fn differing<'a>(view: &'a ClusterView, from: &ClusterView) -> Vec<&'a TopicView> {
    let mut others = from.topics.values().peekable();
    let differs = |topic: &&Arc<TopicView>| {
        // Most are the same, and their names are never read.
        while others.next_if(|other| !Arc::ptr_eq(other, topic) && other.name <= topic.name).is_some() {}
        others.next_if(|other| Arc::ptr_eq(other, topic)).is_none()
    };
    view.topics.values().filter(differs).map(|topic| &**topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::config::TopicConfig;
    use proptest::prelude::*;

    fn topic(view: &ClusterView, name: usize) -> Arc<TopicView> {
        Arc::new(TopicView {
            name: name.to_string().into(),
            id: uuid::Uuid::nil(),
            partitions: Vec::new(),
            overrides: Arc::default(),
            config: Arc::new(TopicConfig::defaults(&view.broker_config)),
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn just_what_is_not_shared_differs(fates in prop::collection::vec(0..4_u8, 0..12)) {
            let (mut view, mut from, mut expected) = (ClusterView::default(), ClusterView::default(), Vec::new());
            for (name, fate) in fates.into_iter().enumerate() {
                let (one, other) = (topic(&view, name), topic(&view, name));
                let (now, before) = match fate {
                    0 => (Some(&one), Some(&one)),
                    1 => (Some(&one), Some(&other)),
                    2 => (Some(&one), None),
                    _ => (None, Some(&one)),
                };
                view.topics.extend(now.map(|topic| (topic.name.clone(), topic.clone())));
                from.topics.extend(before.map(|topic| (topic.name.clone(), topic.clone())));
                expected.extend(matches!(fate, 1 | 2).then(|| one.name.clone()));
            }
            expected.sort();
            let found: Vec<_> = differing(&view, &from).iter().map(|topic| topic.name.clone()).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
