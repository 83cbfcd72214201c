//! The highest schema ID of each context, in `/cluster/schema_ids/CONTEXT`.
//!
//! The IDs are in `_schemas` too, but the records that refer to them outlive a deletion or a loss of that topic. The registry could not
//! stop instead, because an empty topic looks like that of a new cluster.
//!
//! Invariant: a recorded ID is never lowered. Tested in `crates/node/tests/it/schema_registry.rs`.
use super::AdminError;
use crate::controller::Controller;
use crate::layout::{self, SCHEMA_IDS};
use crate::reconcile::create;
use crate::registration::create_if_absent;
use bytes::Bytes;
use ensemble::Write;
use tree::TreeError;

impl Controller {
    /// The highest schema ID that is recorded for a context, or 0.
    ///
    /// # Errors
    /// The znode cannot be read, or does not contain a number.
    pub async fn highest_schema_id(&self, context: &str) -> Result<i32, AdminError> {
        let path = path_of(context);
        self.coordinator()?.get(&path).await?.map_or(Ok(0), |(data, _)| parse(&path, data))
    }

    /// Records that a context has used a schema ID.
    ///
    /// # Errors
    /// The znode cannot be read or written, or does not contain a number.
    pub async fn record_schema_id(&self, context: &str, id: i32) -> Result<(), AdminError> {
        let (coordinator, path) = (self.coordinator()?, path_of(context));
        loop {
            let data = Some(Bytes::from(id.to_string()));
            let write = match coordinator.get(&path).await? {
                Some((recorded, _)) if parse(&path, recorded.clone())? >= id => return Ok(()),
                Some((_, stat)) => Write::Set { path: path.clone(), data, version: stat.version },
                None => {
                    create_if_absent(&*coordinator, SCHEMA_IDS, None).await?;
                    create(path.clone(), data)
                }
            };
            match coordinator.multi(vec![write]).await {
                Ok(_) => return Ok(()),
                // Another node was faster.
                Err(error)
                    if matches!(error.refused(), Some(TreeError::BadVersion | TreeError::NodeExists)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn path_of(context: &str) -> String {
    format!("{SCHEMA_IDS}/{}", layout::sanitized(context))
}

fn parse(path: &str, data: Option<Bytes>) -> Result<i32, AdminError> {
    let id = data.and_then(|data| str::from_utf8(&data).ok()?.trim().parse().ok());
    id.ok_or_else(|| {
        AdminError::InvalidRequest(format!(
            "{path} does not contain a number; set it to the highest schema ID in use"
        ))
    })
}
