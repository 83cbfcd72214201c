//! Delegation tokens: creation, use and expiry.
use crate::authorization::allow;
use crate::logins::{authenticate, handshake, log_in, start};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ensemble::Coordinator;
use hmac::{Hmac, KeyInit, Mac};
use kafka_wire::messages::create_delegation_token::CreatableRenewers;
use kafka_wire::messages::{
    CreateAclsRequest, CreateDelegationTokenRequest, CreateDelegationTokenResponse,
    DescribeDelegationTokenRequest, ExpireDelegationTokenRequest, MetadataRequest,
    RenewDelegationTokenRequest,
};
use kafka_wire::{Bytes, ErrorCode};
use security::authorizer::{AclOperation, ResourceType};
use security::sasl::Mechanism;
use sha2::{Digest, Sha256};
use testkit::kafka::{Client, Node, call};

const SECRET: (&str, &str) = ("delegation.token.secret.key", "the-clusters-secret");
const ANN: (&str, &str) = ("ann", "ann-pw");
const BOB: (&str, &str) = ("bob", "bob-pw");

async fn known(node: &Node, account: (&str, &str)) -> Client {
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, Mechanism::Plain, account).await.error_code, ErrorCode::NONE);
    client
}

async fn create(
    client: &mut Client,
    renewers: &[(&str, &str)],
    owner: &str,
) -> CreateDelegationTokenResponse {
    let renewers = renewers.iter().map(|(principal_type, name)| CreatableRenewers {
        principal_type: (*principal_type).into(),
        principal_name: (*name).into(),
    });
    let named = |text: &str| (!owner.is_empty()).then(|| text.into());
    let request = CreateDelegationTokenRequest {
        owner_principal_type: named("User"),
        owner_principal_name: named(owner),
        renewers: renewers.collect(),
        max_lifetime_ms: -1,
    };
    call!(client, CreateDelegationToken 3, request)
}

async fn renew(client: &mut Client, hmac: &Bytes) -> (ErrorCode, i64) {
    let request = RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: 5_000 };
    let response = call!(client, RenewDelegationToken 2, request);
    (response.error_code, response.expiry_timestamp_ms)
}

async fn expire(client: &mut Client, hmac: &Bytes, expiry_time_period_ms: i64) -> ErrorCode {
    let request = ExpireDelegationTokenRequest { hmac: hmac.clone(), expiry_time_period_ms };
    call!(client, ExpireDelegationToken 2, request).error_code
}

/// The IDs of the tokens that the client can describe.
async fn described(client: &mut Client) -> Vec<String> {
    let all = call!(client, DescribeDelegationToken 3, DescribeDelegationTokenRequest { owners: None });
    assert_eq!(all.error_code, ErrorCode::NONE);
    let without_owners = DescribeDelegationTokenRequest { owners: Some(Vec::new()) };
    assert_eq!(
        call!(client, DescribeDelegationToken 3, without_owners),
        all,
        "Kafka's tool sends an empty list"
    );
    all.tokens.iter().map(|token| token.token_id.to_string()).collect()
}

/// Authenticates with a token as the Java client does, with `tokenauth=true` in the first message.
async fn with_token(node: &Node, id: &str, hmac: &[u8]) -> Result<Client, ErrorCode> {
    let mut client = node.client().await;
    handshake(&mut client, 1, "SCRAM-SHA-256").await;
    let bare = format!("n={id},r=nonce,tokenauth=true");
    let challenge = authenticate(&mut client, 2, format!("n,,{bare}").as_bytes()).await;
    assert_eq!(challenge.error_code, ErrorCode::NONE, "the challenge does not reveal which tokens exist");
    let proof = scram_proof(&STANDARD.encode(hmac), &bare, &challenge.auth_bytes);
    match authenticate(&mut client, 2, proof.as_bytes()).await.error_code {
        ErrorCode::NONE => Ok(client),
        error => Err(error),
    }
}

/// The last message of a SCRAM-SHA-256 client (RFC 5802).
fn scram_proof(password: &str, bare: &str, challenge: &[u8]) -> String {
    let hmac = |key: &[u8], text: &[u8]| {
        let hmac = Hmac::<Sha256>::new_from_slice(key).expect("a key of any length");
        hmac.chain_update(text).finalize().into_bytes()
    };
    let challenge = std::str::from_utf8(challenge).expect("text");
    let part = |name: &str| challenge.split(',').find_map(|part| part.strip_prefix(name)).expect(name);
    let salt = STANDARD.decode(part("s=")).expect("a salt");
    let mut salted = [0; 32];
    pbkdf2::pbkdf2::<Hmac<Sha256>>(password.as_bytes(), &salt, 4096, &mut salted)
        .expect("a key of any length");
    let signed = format!("c=biws,r={}", part("r="));
    let client_key = hmac(&salted, b"Client Key");
    let signature = hmac(&Sha256::digest(client_key), format!("{bare},{challenge},{signed}").as_bytes());
    let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, sign)| key ^ sign).collect();
    format!("{signed},p={}", STANDARD.encode(proof))
}

#[tokio::test]
async fn a_token_acts_for_its_owner_until_it_is_gone() {
    let node = start(&[SECRET]).await;
    let mut ann = known(&node, ANN).await;
    let created = create(&mut ann, &[("User", "bob")], "").await;
    assert_eq!((created.error_code, &*created.principal_name), (ErrorCode::NONE, "ann"));
    assert_eq!(created.max_timestamp_ms - created.issue_timestamp_ms, 604_800_000);
    assert_eq!(created.expiry_timestamp_ms - created.issue_timestamp_ms, 86_400_000);
    let (id, hmac) = (created.token_id.to_string(), created.hmac);
    let path = format!("/delegation_token/tokens/{id}");
    let (data, _) = node.tree.get(&path).await.expect("a read").expect("the znode");
    assert!(data.expect("data").starts_with(br#"{"version":3,"owner":"User%3Aann""#));
    let mut client = with_token(&node, &id, &hmac).await.expect("it is good");
    let metadata = call!(client, Metadata 12, MetadataRequest { topics: None, ..Default::default() });
    assert_eq!(metadata.brokers.len(), 1);
    // A client authenticated with a token cannot create tokens.
    let refused = create(&mut client, &[], "").await.error_code;
    assert_eq!(refused, ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    for (id, hmac) in [(id.as_str(), &b"wrong"[..]), ("unknown", &hmac)] {
        let wrong = with_token(&node, id, hmac).await.err();
        assert_eq!(wrong, Some(ErrorCode::SASL_AUTHENTICATION_FAILED));
    }
    let mut bob = known(&node, BOB).await;
    assert_eq!(described(&mut bob).await, std::slice::from_ref(&id), "bob is a renewer");
    let (error, expires_ms) = renew(&mut bob, &hmac).await;
    assert_eq!(error, ErrorCode::NONE);
    assert!(expires_ms < created.expiry_timestamp_ms);
    assert_eq!(expire(&mut ann, &hmac, -1).await, ErrorCode::NONE);
    assert_eq!(described(&mut ann).await, [""; 0]);
    assert_eq!(renew(&mut bob, &hmac).await, (ErrorCode::DELEGATION_TOKEN_NOT_FOUND, -1));
    let gone = with_token(&node, &id, &hmac).await.err();
    assert_eq!(gone, Some(ErrorCode::SASL_AUTHENTICATION_FAILED));
    node.stop().await;
}

#[tokio::test]
async fn tokens_require_authentication_and_belong_to_their_owner() {
    let node = start(&[SECRET, ("super.users", "User:bob")]).await;
    let mut anonymous = Client::connect(node.node.places().kafka[1]).await;
    let refused = ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED;
    assert_eq!(create(&mut anonymous, &[], "").await.error_code, refused);
    assert_eq!(renew(&mut anonymous, &Bytes::new()).await.0, refused);
    let (mut ann, mut bob) = (known(&node, ANN).await, known(&node, BOB).await);
    let strange = create(&mut ann, &[("Group", "x")], "").await.error_code;
    assert_eq!(strange, ErrorCode::INVALID_PRINCIPAL_TYPE);
    let of_bob = create(&mut ann, &[], "bob").await.error_code;
    assert_eq!(of_bob, ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED);
    let of_carl = create(&mut bob, &[], "carl").await;
    let named = (&*of_carl.principal_name, &*of_carl.token_requester_principal_name);
    assert_eq!((of_carl.error_code, named), (ErrorCode::NONE, ("carl", "bob")));
    assert_eq!(renew(&mut ann, &of_carl.hmac).await.0, ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    assert_eq!(expire(&mut ann, &of_carl.hmac, -1).await, ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    assert_eq!(described(&mut ann).await, [""; 0]);
    assert_eq!(described(&mut bob).await.len(), 1, "a super user sees all");
    // An expired token cannot be used or renewed, and is eventually removed.
    let id = of_carl.token_id.to_string();
    assert_eq!(expire(&mut bob, &of_carl.hmac, 0).await, ErrorCode::NONE);
    while with_token(&node, &id, &of_carl.hmac).await.is_ok() {}
    let late = renew(&mut bob, &of_carl.hmac).await.0;
    assert!([ErrorCode::DELEGATION_TOKEN_EXPIRED, ErrorCode::DELEGATION_TOKEN_NOT_FOUND].contains(&late));
    node.stop().await;
}

#[tokio::test]
async fn acls_control_creating_and_describing_other_users_tokens() {
    let authorizer = ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer");
    // The key's older name.
    let secret = ("delegation.token.master.key", SECRET.1);
    let node = start(&[secret, authorizer, ("super.users", "User:ANONYMOUS")]).await;
    let mut admin = Client::connect(node.node.places().kafka[1]).await;
    let mut give = async |user: &str, operation, resource_type, name: &str| {
        let request = CreateAclsRequest { creations: vec![allow(user, (operation, resource_type), name)] };
        assert_eq!(call!(admin, CreateAcls 3, request).results[0].error_code, ErrorCode::NONE);
    };
    let (mut ann, mut bob) = (known(&node, ANN).await, known(&node, BOB).await);
    let refused = ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED;
    assert_eq!(create(&mut ann, &[], "carl").await.error_code, refused);
    give("ann", AclOperation::CreateTokens, ResourceType::User, "User:carl").await;
    assert_eq!(create(&mut ann, &[], "dora").await.error_code, refused);
    let (of_carl, of_ann) = (create(&mut ann, &[], "carl").await, create(&mut ann, &[], "").await);
    assert_eq!((of_carl.error_code, &*of_carl.principal_name), (ErrorCode::NONE, "carl"));
    assert_eq!(described(&mut ann).await.len(), 2, "ann requested both");
    assert_eq!(described(&mut bob).await, [""; 0]);
    give("bob", AclOperation::DescribeTokens, ResourceType::User, "User:carl").await;
    assert_eq!(described(&mut bob).await, [&*of_carl.token_id]);
    give("bob", AclOperation::Describe, ResourceType::DelegationToken, &of_ann.token_id).await;
    assert_eq!(described(&mut bob).await.len(), 2);
    assert_eq!(renew(&mut bob, &of_ann.hmac).await.0, ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    node.stop().await;
}

#[tokio::test]
async fn without_a_secret_there_are_no_tokens() {
    let node = start(&[]).await;
    let mut ann = known(&node, ANN).await;
    assert_eq!(create(&mut ann, &[], "").await.error_code, ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED);
    node.stop().await;
}

#[tokio::test]
async fn expired_tokens_are_removed() {
    let node = start(&[SECRET, ("delegation.token.expiry.check.interval.ms", "10")]).await;
    let mut ann = known(&node, ANN).await;
    let hmac = create(&mut ann, &[], "").await.hmac;
    assert_eq!(expire(&mut ann, &hmac, 0).await, ErrorCode::NONE);
    testkit::wait_until(|| node.controller.view().access.tokens().next().is_none()).await;
    node.stop().await;
}
