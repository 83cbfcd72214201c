//! Kafka ACLs as the JSON of a znode, in the form that Kafka 3.9 writes and reads (`AclEntry`).

use serde::{Deserialize, Serialize};

use super::binding::{AccessControlEntry, AclOperation, AclPermissionType};

/// The only version that there is.
const VERSION: i32 = 1;

/// The fields are in Kafka's order.
#[derive(Serialize, Deserialize)]
struct Payload {
    acls: Vec<Entry>,
    version: i32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    principal: String,
    permission_type: String,
    host: String,
    operation: String,
}

/// The data of a znode is not a valid list of Kafka ACLs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid Kafka ACL data: {0}")]
pub struct BadAcls(String);

/// Decodes the entries of a znode. Empty data means no entries.
///
/// # Errors
/// Any part of the data is invalid. Skipping that part could drop a Deny.
pub fn decode(data: &[u8]) -> Result<Vec<AccessControlEntry>, BadAcls> {
    if data.is_empty() {
        return Ok(Vec::new());
    }
    let payload: Payload = serde_json::from_slice(data).map_err(|error| BadAcls(error.to_string()))?;
    if payload.version != VERSION {
        return Err(BadAcls(format!("found version {}, expected {VERSION}", payload.version)));
    }
    let entry = |entry: Entry| {
        let unknown = |what: &str, name: &str| BadAcls(format!("unknown {what} {name:?}"));
        Ok(AccessControlEntry {
            principal: entry.principal.parse().map_err(|error| BadAcls(format!("{error}")))?,
            host: entry.host,
            operation: AclOperation::from_name(&entry.operation)
                .ok_or_else(|| unknown("operation", &entry.operation))?,
            permission_type: AclPermissionType::from_name(&entry.permission_type)
                .ok_or_else(|| unknown("permission type", &entry.permission_type))?,
        })
    };
    payload.acls.into_iter().map(entry).collect()
}

/// The data of a znode with these entries.
pub fn encode(entries: &[AccessControlEntry]) -> Vec<u8> {
    let entry = |entry: &AccessControlEntry| Entry {
        principal: entry.principal.to_string(),
        permission_type: entry.permission_type.name().to_owned(),
        host: entry.host.clone(),
        operation: entry.operation.name().to_owned(),
    };
    let payload = Payload { acls: entries.iter().map(entry).collect(), version: VERSION };
    serde_json::to_vec(&payload).expect("texts and numbers can be written as JSON")
}
