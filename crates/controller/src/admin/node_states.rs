//! Requests to drain, maintain and resume a node and to balance the cluster. Each only writes a znode.
use super::AdminError;
use crate::controller::Controller;
use crate::executor::delete;
use crate::layout::{self, TopicAssignment};
use crate::placement::NodeState;
use crate::reconcile::create;
use crate::registration::create_if_absent;
use ensemble::Write;

impl Controller {
    /// Sets the desired state of a broker, running or not.
    ///
    /// # Errors
    /// `BROKER_ID_NOT_REGISTERED` for an unknown broker, `INVALID_REQUEST` if all brokers would be draining.
    pub async fn set_node_state(&self, id: i32, state: NodeState, timeout_ms: u64) -> Result<(), AdminError> {
        let view = self.view();
        let ids = view.broker_ids();
        if !ids.contains(&id) {
            return Err(AdminError::BrokerNotRegistered(id));
        }
        let is_last = ids.iter().all(|other| *other == id || view.node_state(*other) == NodeState::Draining);
        if state == NodeState::Draining && is_last {
            return Err(AdminError::InvalidRequest(format!(
                "No other broker can take the replicas of node {id}. Add or resume a node first."
            )));
        }
        let stored = (state != NodeState::Active || self.needs_state_znode(id).await?).then_some(state);
        if stored.is_some() {
            create_if_absent(&*self.coordinator()?, layout::NODE_STATES, None).await?;
        }
        self.write_request(layout::node_state_path(id), stored.map(NodeState::name)).await?;
        self.wait_until(timeout_ms, |view| view.placement.states.get(&id) == stored.as_ref()).await
    }

    /// Whether the cluster could forget a broker if its state were deleted: a drain has removed it from the assignment of the znode
    /// log, or may be about to. Reads the tree, because the view may not show the drain yet.
    async fn needs_state_znode(&self, id: i32) -> Result<bool, AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let Some((state, _)) = coordinator.get(&layout::node_state_path(id)).await? else { return Ok(false) };
        let path = layout::topic_path(ensemble::ZNODES_TOPIC);
        let data = coordinator.get(&path).await?.and_then(|(data, _)| data).unwrap_or_default();
        let is_assigned = layout::decode::<TopicAssignment>("topic assignment", &path, &data)
            .is_ok_and(|assignment| assignment.partitions.values().any(|replicas| replicas.contains(&id)));
        Ok(!is_assigned || NodeState::parse(&state.unwrap_or_default()) == Some(NodeState::Draining))
    }

    /// Starts or cancels a single balancing run.
    pub async fn request_balance(&self, is_requested: bool, timeout_ms: u64) -> Result<(), AdminError> {
        let zxid = self.write_request(layout::BALANCE_REQUEST.to_owned(), is_requested.then_some("")).await?;
        let visible = self.wait_until(timeout_ms, |view| match is_requested {
            true => view.placement.request_zxid >= zxid,
            false => !view.placement.is_balance_requested(),
        });
        match visible.await {
            // The run finished before this node read the request.
            Err(_) if self.coordinator()?.get(layout::BALANCE_REQUEST).await?.is_none() => Ok(()),
            result => result,
        }
    }

    /// Creates, overwrites or deletes a znode. Returns the zxid of the write, or 0 if none was needed.
    pub(super) async fn write_request(
        &self,
        path: String,
        text: Option<&'static str>,
    ) -> Result<i64, AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let write = match (coordinator.get(&path).await?, text) {
            (None, None) => return Ok(0),
            (None, Some(text)) => create(path, Some(text.into())),
            (Some(_), Some(text)) => Write::Set { path, data: Some(text.into()), version: -1 },
            (Some(_), None) => delete(path),
        };
        Ok(coordinator.multi(vec![write]).await?.0.0)
    }
}
