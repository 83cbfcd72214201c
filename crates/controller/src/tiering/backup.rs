//! What the writer of a backup needs from the tree: proof that it has not been deposed.
use super::znodes;
use super::{LeaderFence, TieringError};
use crate::controller::Controller;
use crate::layout::{self, ControllerRegistration};

impl Controller {
    /// Checks that this broker led the partition at some time during the call.
    pub async fn confirm_leader(&self, fence: LeaderFence) -> Result<(), TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        self.preconditions(&*coordinator, fence).await.map(drop)
    }

    /// Checks that this broker was the controller of `epoch` at some time during the call.
    pub async fn confirm_controller(&self, epoch: i32) -> Result<(), TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let holder = znodes::read::<ControllerRegistration>(&*coordinator, layout::CONTROLLER).await?;
        let current = znodes::read::<i32>(&*coordinator, layout::CONTROLLER_EPOCH).await?;
        let found = holder.zip(current).map(|((holder, _), (epoch, _))| (holder.brokerid, epoch));
        if found == Some((self.node_id(), epoch)) { Ok(()) } else { Err(TieringError::Outdated) }
    }
}
