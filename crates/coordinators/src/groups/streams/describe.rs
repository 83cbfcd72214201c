//! A streams group as StreamsGroupDescribe shows it.
use super::group::StreamsGroup;
use super::plan::Plan;
use super::record::{Profile, listed};
use super::{Role, TaskKey};
use crate::groups::modern::Unit;
use controller::ClusterView;
use kafka_wire::Str;
use kafka_wire::messages::streams_group_describe::{
    Assignment, DescribedGroup, Member, Subtopology, Topology,
};
use kafka_wire::messages::streams_group_heartbeat::{Subtopology as Stored, TopicInfo};

impl StreamsGroup {
    pub(crate) fn describe(&mut self, view: &ClusterView) -> DescribedGroup {
        let (_, plan) = self.plan(view);
        let topology = self.topology.as_ref().map(|topology| Topology {
            epoch: topology.epoch,
            subtopologies: Some(
                topology.subtopologies.iter().map(|it| shown_subtopology(it, &plan)).collect(),
            ),
        });
        DescribedGroup {
            group_state: Str::from_static(self.state()),
            group_epoch: self.epoch(),
            assignment_epoch: self.assignments.epoch(),
            topology,
            members: self.members.iter().map(|(id, profile)| self.shown_member(id, profile)).collect(),
            ..Default::default()
        }
    }

    fn shown_member(&self, id: &Str, profile: &Profile) -> Member {
        let holding = self.assignments.holding(id);
        Member {
            member_id: id.clone(),
            member_epoch: holding.epoch,
            instance_id: profile.instance_id.clone(),
            rack_id: profile.rack_id.clone(),
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            topology_epoch: profile.topology_epoch,
            process_id: profile.process_id.clone(),
            user_endpoint: profile.user_endpoint.clone(),
            client_tags: profile.client_tags.clone(),
            assignment: shown(holding.assigned.keys()),
            target_assignment: shown(self.assignments.target(id).iter()),
            ..Default::default()
        }
    }
}

fn shown<'a>(tasks: impl Iterator<Item = &'a Unit<TaskKey>> + Clone) -> Assignment {
    Assignment {
        active_tasks: listed(Role::Active, tasks.clone()),
        standby_tasks: listed(Role::Standby, tasks),
        warmup_tasks: Vec::new(),
    }
}

/// Internal topics are shown with the partitions that follow from the sources, once those are known.
fn shown_subtopology(subtopology: &Stored, plan: &Plan) -> Subtopology {
    let sized = |topic: &TopicInfo| TopicInfo {
        partitions: plan.partitions.get(&topic.name).copied().unwrap_or(topic.partitions),
        ..topic.clone()
    };
    Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: subtopology.source_topics.clone(),
        repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
        state_changelog_topics: subtopology.state_changelog_topics.iter().map(sized).collect(),
        repartition_source_topics: subtopology.repartition_source_topics.iter().map(sized).collect(),
    }
}
