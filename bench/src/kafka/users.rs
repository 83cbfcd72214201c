//! The SCRAM user of the clients of a secure cluster, and its ACLs.
use super::client::Client;
use super::topic::first;
use crate::security;
use crate::server::Cluster;
use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::pbkdf2;
use kafka_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use kafka_wire::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use kafka_wire::{ApiKey, Bytes};
use std::num::NonZeroU32;

const USER: &str = "bench";
const PASSWORD: &str = "bench-password";
const SALT: &[u8] = b"bench-salt";
const ITERATIONS: u32 = 4_096;
/// Codes of the protocol.
const SCRAM_SHA_256: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const WRITE: i8 = 4;
const ALLOW: i8 = 3;

/// Creates the user, and allows it to produce and consume. It is not a super user, so each of its requests is checked against ACLs.
pub(super) fn create(cluster: &Cluster) -> Result<()> {
    let (mut client, mut salted) = (Client::open(first(cluster)?)?, [0; 32]);
    let iterations = NonZeroU32::new(ITERATIONS).context("the iteration count is zero")?;
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, SALT, PASSWORD.as_bytes(), &mut salted);
    let credential = ScramCredentialUpsertion {
        name: USER.into(),
        mechanism: SCRAM_SHA_256,
        iterations: ITERATIONS as i32,
        salt: Bytes::from_static(SALT),
        salted_password: Bytes::copy_from_slice(&salted),
        ..Default::default()
    };
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![credential] };
    let response: AlterUserScramCredentialsResponse =
        client.call(ApiKey::AlterUserScramCredentials, &request)?;
    ensure!(response.results.iter().all(|it| !it.error_code.is_error()), "creating the user: {response:?}");
    let acl = |(resource_type, operation)| AclCreation {
        resource_type,
        resource_name: "*".into(),
        resource_pattern_type: LITERAL,
        principal: format!("User:{USER}").into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
    };
    let creations = [(TOPIC, READ), (TOPIC, WRITE), (GROUP, READ)].map(acl).to_vec();
    let response: CreateAclsResponse = client.call(ApiKey::CreateAcls, &CreateAclsRequest { creations })?;
    ensure!(response.results.iter().all(|it| !it.error_code.is_error()), "creating ACLs: {response:?}");
    Ok(())
}

/// The settings with which librdkafka connects as the user.
pub(super) fn client_settings(cluster: &Cluster) -> String {
    let [_, certificate] = security::stores(cluster.directory());
    format!(
        "security.protocol=SASL_SSL ssl.ca.location={certificate} sasl.mechanism=SCRAM-SHA-256 \
         sasl.username={USER} sasl.password={PASSWORD}"
    )
}
