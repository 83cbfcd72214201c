//! The members and tasks of streams groups (KIP-1071). Their offsets are those of any consumer group.
use super::groups::{each_of, is_described};
use super::{BrokerClient, Group, Kafka, Member, only};
use crate::Error;
use kafka_wire::messages::StreamsGroupDescribeRequest;
use kafka_wire::messages::streams_group_heartbeat::TaskIds;
use net::Address;

/// The tasks of a member, named `SUBTOPOLOGY_PARTITION` as in the logs of Kafka Streams.
#[derive(Clone, Debug)]
pub struct Tasks {
    /// The ID of the member's process.
    pub process: String,
    /// The tasks that it runs.
    pub active: Vec<String>,
    /// The tasks whose state it replicates.
    pub standby: Vec<String>,
}

impl Kafka {
    pub(super) async fn streams_group(
        &self,
        coordinator: &Address,
        name: &str,
    ) -> Result<Option<Group>, Error> {
        match self.offers::<StreamsGroupDescribeRequest>(coordinator).await? {
            true => self.at(coordinator.clone()).streams_group(name).await,
            false => Ok(None),
        }
    }
}

impl BrokerClient<'_> {
    /// A group that this broker coordinates, if it is a streams group.
    pub async fn streams_group(&self, name: &str) -> Result<Option<Group>, Error> {
        let request = StreamsGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let group = only(self.call(&request).await?.groups, name)?;
        let subtopologies = group.topology.and_then(|it| it.subtopologies).unwrap_or_default();
        let inputs = |tasks: &TaskIds| -> Vec<_> {
            let own = subtopologies.iter().filter(|it| it.subtopology_id == tasks.subtopology_id);
            own.flat_map(|it| {
                it.source_topics.iter().chain(it.repartition_source_topics.iter().map(|it| &it.name))
            })
            .flat_map(|topic| each_of(topic, &tasks.partitions))
            .collect()
        };
        let members = group.members.iter().map(|member| Member {
            id: member.member_id.to_string(),
            client: member.client_id.to_string(),
            host: member.client_host.trim_start_matches('/').to_owned(),
            partitions: member.assignment.active_tasks.iter().flat_map(inputs).collect(),
            tasks: Some(Tasks {
                process: member.process_id.to_string(),
                active: names(&member.assignment.active_tasks),
                standby: names(&member.assignment.standby_tasks),
            }),
        });
        let (state, members) = (group.group_state.to_string(), members.collect());
        Ok(is_described(group.error_code, name)?.then(|| Group {
            kind: "streams",
            state,
            assignor: String::new(),
            members,
        }))
    }
}

fn names(tasks: &[TaskIds]) -> Vec<String> {
    tasks
        .iter()
        .flat_map(|it| it.partitions.iter().map(move |index| format!("{}_{index}", it.subtopology_id)))
        .collect()
}
