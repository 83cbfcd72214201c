//! Clean shutdown detection: since which registration a broker's logs cannot have lost a write (KIP-966).
//!
//! Each registration also writes `/cluster/incarnations/N`, whose mzxid is therefore the last broker epoch. A registration continues the one
//! before if the same process made it, or if every log directory was closed cleanly under that epoch. A crash, an empty directory and a restored
//! older copy all fail this test.
use crate::controller::{Controller, Shared};
use crate::layout;
use crate::reconcile::create;
use crate::registration::create_if_absent;
use ensemble::{Coordinator, CoordinatorError, Write};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// `/cluster/incarnations/N`, version 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct IncarnationRecord {
    version: i32,
    /// A random id of the process that registered.
    process_id: String,
    /// The first broker epoch since which no write was lost. Absent if it is the epoch of this registration.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    intact_since: Option<i64>,
    #[serde(default)]
    registration: LastRegistration,
}

/// The part of a broker's registration that is kept while the broker is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRegistration {
    /// The advertised host and port, by listener name.
    pub listeners: BTreeMap<String, (String, u16)>,
    /// `broker.rack`.
    pub rack: Option<String>,
}

/// A registration of this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Incarnation {
    pub(crate) broker_epoch: i64,
    /// The first broker epoch since which no write was lost.
    pub(crate) intact_since: i64,
}

impl Controller {
    /// How a broker last registered, if that is recorded.
    pub async fn last_registration(&self, id: i32) -> Option<LastRegistration> {
        let path = layout::incarnation_path(id);
        let (data, _) = self.coordinator().ok()?.get(&path).await.ok()??;
        Some(layout::decode::<IncarnationRecord>("broker incarnation", &path, &data?).ok()?.registration)
    }

    /// The epoch of this process's last registration, which a clean shutdown writes into the log directories.
    pub fn last_broker_epoch(&self) -> Option<i64> {
        self.shared.incarnation().map(|incarnation| incarnation.broker_epoch)
    }
}

impl Shared {
    /// This process's last registration.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        *self.incarnation.lock()
    }

    /// The write that belongs in the same transaction as the broker's registration.
    pub(crate) async fn incarnation_write(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<Write, CoordinatorError> {
        create_if_absent(coordinator, layout::INCARNATIONS, None).await?;
        let id = self.options.config.node_id;
        let intact_since = self.continued(coordinator, id).await?;
        let (path, data) = (layout::incarnation_path(id), Some(self.incarnation_data(intact_since)));
        Ok(match coordinator.get(&path).await? {
            Some(_) => Write::Set { path, data, version: -1 },
            None => create(path, data),
        })
    }

    /// Reads back what the registration has written.
    pub(crate) async fn note_incarnation(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<(), CoordinatorError> {
        let id = self.options.config.node_id;
        let Some((_, stat)) = coordinator.get(&layout::broker_path(id)).await? else { return Ok(()) };
        let broker_epoch = stat.czxid.0;
        let intact_since = self.continued(coordinator, id).await?.unwrap_or(broker_epoch);
        *self.incarnation.lock() = Some(Incarnation { broker_epoch, intact_since });
        Ok(())
    }

    /// This broker has the log directories of the broker `former`: a clean shutdown under that id counts for this process.
    pub(crate) async fn inherit_incarnation(
        &self,
        coordinator: &dyn Coordinator,
        former: i32,
    ) -> Result<(), CoordinatorError> {
        let inherited = self.continued(coordinator, former).await?;
        if let (Some(own), Some(intact_since)) = (&mut *self.incarnation.lock(), inherited) {
            own.intact_since = intact_since;
        }
        Ok(())
    }

    /// If this process continues the last registration of a broker: the first broker epoch since which no write was lost.
    async fn continued(
        &self,
        coordinator: &dyn Coordinator,
        id: i32,
    ) -> Result<Option<i64>, CoordinatorError> {
        let path = layout::incarnation_path(id);
        let Some((Some(data), stat)) = coordinator.get(&path).await? else { return Ok(None) };
        let record = layout::decode::<IncarnationRecord>("broker incarnation", &path, &data).ok();
        let is_continued = |record: &IncarnationRecord| {
            record.process_id == self.process_id || self.options.clean_shutdown_epoch == Some(stat.mzxid.0)
        };
        Ok(record.filter(is_continued).map(|record| record.intact_since.unwrap_or(stat.mzxid.0)))
    }

    fn incarnation_data(&self, intact_since: Option<i64>) -> bytes::Bytes {
        let advertised = self.options.advertised.iter();
        let listeners =
            advertised.map(|it| (it.name.clone(), (it.host.clone().unwrap_or_default(), it.port)));
        let registration =
            LastRegistration { listeners: listeners.collect(), rack: self.options.config.rack.clone() };
        layout::encode(&IncarnationRecord {
            version: 1,
            process_id: self.process_id.clone(),
            intact_since,
            registration,
        })
    }
}
