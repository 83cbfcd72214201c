//! A consumer group as ConsumerGroupDescribe shows it.
use super::TopicId;
use super::group::{ConsumerGroup, classic};
use super::record::Profile;
use crate::groups::modern::{Unit, by_key};
use crate::machine::Context;
use controller::ClusterView;
use kafka_wire::Str;
use kafka_wire::messages::consumer_group_describe::{Assignment, DescribedGroup, Member, TopicPartitions};

impl ConsumerGroup {
    pub(crate) fn describe(&self, context: &Context<'_>) -> DescribedGroup {
        let members = self.members.iter().map(|(id, profile)| self.shown_member(id, profile, context.view));
        DescribedGroup {
            group_state: Str::from_static(self.state()),
            group_epoch: self.epoch(),
            assignment_epoch: self.assignments.epoch(),
            assignor_name: Str::from_static(self.assignor(context).name()),
            members: members.collect(),
            ..Default::default()
        }
    }

    fn shown_member(&self, id: &Str, profile: &Profile, view: &ClusterView) -> Member {
        let holding = self.assignments.holding(id);
        Member {
            member_id: id.clone(),
            instance_id: profile.instance_id.clone(),
            rack_id: profile.rack_id.clone(),
            member_epoch: holding.epoch,
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            subscribed_topic_names: profile.subscribed_topic_names.clone(),
            subscribed_topic_regex: profile.subscribed_topic_regex.clone(),
            assignment: shown(holding.assigned.keys(), view),
            target_assignment: shown(self.assignments.target(id).iter(), view),
            member_type: i8::from(classic(profile).is_none()),
        }
    }
}

/// Topics that are gone are left out.
fn shown<'a>(partitions: impl Iterator<Item = &'a Unit<TopicId>>, view: &ClusterView) -> Assignment {
    let named = |(topic_id, partitions)| {
        Some(TopicPartitions {
            topic_id,
            topic_name: Str::from(&**view.topic_names.get(&topic_id)?),
            partitions,
        })
    };
    Assignment { topic_partitions: by_key(partitions).filter_map(named).collect() }
}
