//! AlterUserScramCredentials and DescribeUserScramCredentials: adding and removing credentials, which other users cannot read.
use crate::logins::{log_in, start};
use ensemble::{Coordinator, Write};
use kafka_wire::messages::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use kafka_wire::messages::describe_user_scram_credentials::UserName;
use kafka_wire::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use kafka_wire::{Bytes, ErrorCode};
use security::sasl::{Mechanism, ScramMechanism};
use testkit::kafka::{Client, Node, call};
use tree::CreateMode;

const SHA_256: i8 = 1;
const SHA_512: i8 = 2;
/// PBKDF2 with HMAC-SHA-256 of the password `pencil`, the salt `salt` and 4096 iterations, from Python's hashlib.
const SALTED_PENCIL: [u8; 32] = [
    0x09, 0x97, 0x56, 0x4f, 0x29, 0x29, 0x23, 0x27, 0x13, 0x12, 0x69, 0x80, 0x37, 0xb6, 0xb0, 0xa0, 0x6a,
    0x8b, 0xe7, 0xfb, 0xd9, 0x12, 0x48, 0x08, 0x47, 0xc5, 0xa1, 0xac, 0xe4, 0xb8, 0xd1, 0xc7,
];

fn upsertion(name: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: name.into(),
        mechanism,
        iterations,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from_static(&SALTED_PENCIL),
        ..Default::default()
    }
}

fn deletion(name: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion { name: name.into(), mechanism }
}

/// Alters credentials and returns each user's error.
async fn alter(
    client: &mut Client,
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<(String, ErrorCode)> {
    let request = AlterUserScramCredentialsRequest { deletions, upsertions };
    let results = call!(client, AlterUserScramCredentials 0, request).results;
    results.iter().map(|result| (result.user.to_string(), result.error_code)).collect()
}

/// The users that are described, with their errors, mechanisms and iterations.
async fn describe(client: &mut Client, users: Option<&[&str]>) -> Vec<(String, ErrorCode, Vec<(i8, i32)>)> {
    let users = users.map(|users| users.iter().map(|name| UserName { name: (*name).into() }).collect());
    let request = DescribeUserScramCredentialsRequest { users };
    let results = call!(client, DescribeUserScramCredentials 0, request).results;
    let infos = |result: &kafka_wire::messages::describe_user_scram_credentials::DescribeUserScramCredentialsResult| {
        result.credential_infos.iter().map(|info| (info.mechanism, info.iterations)).collect()
    };
    results.iter().map(|result| (result.user.to_string(), result.error_code, infos(result))).collect()
}

async fn administrator(node: &Node) -> Client {
    Client::connect(node.node.places().kafka[1]).await
}

#[tokio::test]
async fn a_user_can_authenticate_only_while_the_credential_exists() {
    let node = start(&[]).await;
    let mut admin = administrator(&node).await;
    let name = "CN=ann b*,O=x";
    let altered = alter(&mut admin, vec![], vec![upsertion(name, SHA_256, 4096)]).await;
    assert_eq!(altered, [(name.to_owned(), ErrorCode::NONE)]);
    let scram = Mechanism::Scram(ScramMechanism::Sha256);
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, scram, (name, "pencil")).await.error_code, ErrorCode::NONE);
    let described = [(name.to_owned(), ErrorCode::NONE, vec![(SHA_256, 4096)])];
    assert_eq!(describe(&mut admin, None).await, described);
    assert_eq!(describe(&mut admin, Some(&[name])).await, described);
    let altered = alter(&mut admin, vec![deletion(name, SHA_256)], vec![]).await;
    assert_eq!(altered, [(name.to_owned(), ErrorCode::NONE)]);
    let mut client = node.client().await;
    let refused = log_in(&mut client, scram, (name, "pencil")).await.error_code;
    assert_eq!(refused, ErrorCode::SASL_AUTHENTICATION_FAILED);
    assert_eq!(describe(&mut admin, None).await, []);
    node.stop().await;
}

#[tokio::test]
async fn changes_for_one_user_are_atomic() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let upsertions = vec![
        upsertion("good", SHA_256, 4096),
        upsertion("good", SHA_512, 16_384),
        upsertion("few", SHA_256, 4096),
        upsertion("few", SHA_512, 4095),
        upsertion("many", SHA_256, 16_385),
        upsertion("", SHA_256, 4096),
        upsertion("strange", 3, 4096),
        upsertion("twice", SHA_256, 4096),
        upsertion("twice", SHA_256, 5000),
        upsertion("lacks", SHA_256, 4096),
    ];
    let altered = alter(&mut client, vec![deletion("lacks", SHA_512)], upsertions).await;
    let wanted = [
        ("lacks", ErrorCode::RESOURCE_NOT_FOUND),
        ("good", ErrorCode::NONE),
        ("few", ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ("many", ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ("", ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ("strange", ErrorCode::UNSUPPORTED_SASL_MECHANISM),
        ("twice", ErrorCode::DUPLICATE_RESOURCE),
    ];
    assert_eq!(altered, wanted.map(|(user, error)| (user.to_owned(), error)));
    let good = ("good".to_owned(), ErrorCode::NONE, vec![(SHA_256, 4096), (SHA_512, 16_384)]);
    assert_eq!(describe(&mut client, Some(&[])).await, std::slice::from_ref(&good));
    let named = describe(&mut client, Some(&["few", "good", "", "twice", "twice"])).await;
    let failed = |user: &str, error| (user.to_owned(), error, Vec::new());
    let wanted = [
        failed("few", ErrorCode::RESOURCE_NOT_FOUND),
        good,
        failed("", ErrorCode::UNACCEPTABLE_CREDENTIAL),
        failed("twice", ErrorCode::DUPLICATE_RESOURCE),
    ];
    assert_eq!(named, wanted);
    node.stop().await;
}

#[tokio::test]
async fn credential_znodes_are_not_readable_by_others() {
    // Even without a SASL listener, the first credential restricts the znodes.
    let node = Node::start().await;
    let mut client = node.client().await;
    let quota = Bytes::from_static(br#"{"version":1,"config":{"producer_byte_rate":"1000"}}"#);
    let path = "/config/users/ann".to_owned();
    let create = Write::Create { path, data: Some(quota), mode: CreateMode::Persistent, acl: None };
    node.tree.multi(vec![create]).await.expect("it is written");
    let upsertions = vec![upsertion("ann", SHA_256, 4096), upsertion("bob", SHA_256, 4096)];
    let altered = alter(&mut client, vec![], upsertions).await;
    assert!(altered.iter().all(|(_, error)| *error == ErrorCode::NONE), "{altered:?}");
    let (data, _) = node.tree.get("/config/users/ann").await.expect("a read").expect("the znode");
    let data = String::from_utf8(data.expect("data").to_vec()).expect("text");
    assert!(data.contains(r#""producer_byte_rate":"1000""#), "{data}");
    assert!(data.contains(r#""SCRAM-SHA-256":"salt=c2FsdA==,stored_key="#), "{data}");
    node.node.ensemble().read(|view| {
        for path in ["/config/users", "/config/users/ann", "/config/users/bob"] {
            let znode = view.tree().get(path).expect("the znode");
            let options = &tree::Options::default();
            for perm in [tree::Perms::READ, tree::Perms::WRITE, tree::Perms::CREATE, tree::Perms::DELETE] {
                assert!(!tree::permits(znode.acl(), &[], perm, options), "{path}");
            }
        }
    });
    let response = call!(client, Fetch 12, crate::fetching::fetch("__znodes", 0));
    let records = response.responses[0].partitions[0].records.as_ref().expect("records").to_bytes();
    assert!(!records.windows(10).any(|bytes| bytes == b"stored_key"));
    node.stop().await;
}
