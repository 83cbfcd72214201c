//! Delegation tokens as znodes: `/delegation_token/tokens/ID`, in the layout of Kafka 3.9 (`DelegationTokenManager`).
//!
//! Invariants: a token's HMAC is not stored in any znode; it is derived from the token ID and a secret in the configuration
//! files. Only the server and super users can access these znodes, because any other client could then obtain another user's
//! token. Tested in `crates/kafka/tests/it/tokens.rs`.
use crate::layout;
use security::sasl::ScramMechanism;
use security::sasl::scram::ScramCredential;
use security::{Principal, TokenSecret};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;

#[derive(Debug)]
pub struct DelegationToken {
    pub id: String,
    /// The principal that it authenticates as.
    pub owner: Principal,
    /// The principal that requested it.
    pub requester: Principal,
    /// The principals that may renew and expire it, besides its owner.
    pub renewers: Vec<Principal>,
    /// When it was made, in milliseconds since 1970.
    pub issued_ms: i64,
    /// Until when it can be renewed.
    pub max_ms: i64,
    /// When it expires.
    pub expires_ms: i64,
    /// The SCRAM credentials derived from it, cached on first use.
    credentials: [OnceLock<ScramCredential>; 2],
}

/// The payload, version 3.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Payload {
    version: i32,
    /// URL-encoded, as the principals below.
    owner: String,
    /// Absent in older versions, where the owner is the requester.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    token_requester: Option<String>,
    #[serde(default)]
    renewers: Vec<String>,
    issue_timestamp: i64,
    max_timestamp: i64,
    expiry_timestamp: i64,
    token_id: String,
}

impl DelegationToken {
    /// A token that expires at `expires_ms` and can be renewed until `max_ms`.
    pub fn new(
        id: String,
        [owner, requester]: [Principal; 2],
        renewers: Vec<Principal>,
        [issued_ms, expires_ms, max_ms]: [i64; 3],
    ) -> DelegationToken {
        let credentials = Default::default();
        DelegationToken { id, owner, requester, renewers, issued_ms, max_ms, expires_ms, credentials }
    }

    /// The same token with another expiry time.
    pub(crate) fn until(self, expires_ms: i64) -> DelegationToken {
        DelegationToken { expires_ms, ..self }
    }

    /// Whether the principal is its owner or a renewer.
    pub fn is_of(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    /// Whether it has expired.
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms < now_ms || self.max_ms < now_ms
    }

    /// The SCRAM credential that authenticates this token.
    pub fn credential(
        &self,
        mechanism: ScramMechanism,
        secret: &TokenSecret,
        salt_secret: &[u8],
    ) -> &ScramCredential {
        let [sha_256, sha_512] = &self.credentials;
        let place = match mechanism {
            ScramMechanism::Sha256 => sha_256,
            ScramMechanism::Sha512 => sha_512,
        };
        place.get_or_init(|| secret.credential(mechanism, &self.id, salt_secret))
    }

    /// The data of its znode.
    pub fn encode(&self) -> bytes::Bytes {
        let encoded = |principal: &Principal| layout::sanitized(&principal.to_string());
        layout::encode(&Payload {
            version: 3,
            owner: encoded(&self.owner),
            token_requester: Some(encoded(&self.requester)),
            renewers: self.renewers.iter().map(encoded).collect(),
            issue_timestamp: self.issued_ms,
            max_timestamp: self.max_ms,
            expiry_timestamp: self.expires_ms,
            token_id: self.id.clone(),
        })
    }

    /// Decodes the data of a token's znode. The error describes what is invalid.
    pub fn decode(id: &str, data: &[u8]) -> Result<DelegationToken, String> {
        let path = layout::token_path(id);
        let payload: Payload =
            layout::decode("delegation token", &path, data).map_err(|error| error.to_string())?;
        if payload.token_id != id {
            return Err(format!("the znode {path} contains a different token ID"));
        }
        let principal = |text: &String| {
            let decoded = layout::desanitized(text).and_then(|text| text.parse().ok());
            decoded.ok_or_else(|| format!("the znode {path} contains an invalid principal"))
        };
        let owner: Principal = principal(&payload.owner)?;
        let requester = payload.token_requester.as_ref().map_or_else(|| Ok(owner.clone()), principal)?;
        let renewers = payload.renewers.iter().map(principal).collect::<Result<_, _>>()?;
        let times = [payload.issue_timestamp, payload.expiry_timestamp, payload.max_timestamp];
        Ok(DelegationToken::new(id.to_owned(), [owner, requester], renewers, times))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_written_as_kafka_does_it() {
        let [ann, bob] = ["CN=ann", "bob"].map(Principal::user);
        let token = DelegationToken::new("t-1".to_owned(), [ann.clone(), bob.clone()], vec![bob], [1, 2, 3]);
        let data = token.encode();
        let wanted = r#"{"version":3,"owner":"User%3ACN%3Dann","tokenRequester":"User%3Abob","renewers":["User%3Abob"],"issueTimestamp":1,"maxTimestamp":3,"expiryTimestamp":2,"tokenId":"t-1"}"#;
        assert_eq!(String::from_utf8_lossy(&data), wanted);
        let read = DelegationToken::decode("t-1", &data).expect("it is good");
        assert_eq!(read.encode(), data);
        let older = r#"{"version":1,"owner":"User%3Aann","renewers":[],"issueTimestamp":1,"maxTimestamp":3,"expiryTimestamp":2,"tokenId":"t-1"}"#;
        let read = DelegationToken::decode("t-1", older.as_bytes()).expect("it is good");
        assert_eq!(read.requester, Principal::user("ann"));
        for bad in ["", "{}", &wanted.replace("User%3Abob", "bob"), &wanted.replace("t-1", "t-2")] {
            assert!(DelegationToken::decode("t-1", bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
