//! Setting and describing client quotas.
use bytes::Bytes;
use ensemble::{Coordinator, Write};
use kafka_wire::messages::alter_client_quotas::{AlterClientQuotasRequestEntryData, EntityData, OpData};
use kafka_wire::messages::describe_client_quotas::ComponentData;
use kafka_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_wire::{ErrorCode, Str};
use testkit::kafka::{Client, Node, call};
use testkit::wait_until;
use tree::CreateMode;

/// An entity as types and names; a name that is missing is the default.
pub(crate) type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

/// Quota changes: keys with a value to set, or `None` to remove them.
type Ops<'a> = &'a [(&'a str, Option<f64>)];

const ANONYMOUS: Entity<'_> = &[("user", Some("ANONYMOUS"))];
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

fn entry(entity: Entity<'_>, ops: Ops<'_>) -> AlterClientQuotasRequestEntryData {
    let part = |(kind, name): &(&str, Option<&str>)| EntityData {
        entity_type: Str::from(*kind),
        entity_name: name.map(Str::from),
    };
    let op = |(key, value): &(&str, Option<f64>)| OpData {
        key: Str::from(*key),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    AlterClientQuotasRequestEntryData {
        entity: entity.iter().map(part).collect(),
        ops: ops.iter().map(op).collect(),
    }
}

/// Alters the quotas of one entity and returns the error code and message.
async fn alter(
    client: &mut Client,
    entity: Entity<'_>,
    ops: Ops<'_>,
    validate_only: bool,
) -> (ErrorCode, Option<String>) {
    let request = AlterClientQuotasRequest { entries: vec![entry(entity, ops)], validate_only };
    let response = call!(client, AlterClientQuotas 1, request);
    let reply = &response.entries[0];
    assert_eq!(reply.entity, entry(entity, ops).entity);
    (reply.error_code, reply.error_message.as_ref().map(|text| text.to_string()))
}

/// Sets one quota.
pub(crate) async fn set(client: &mut Client, entity: Entity<'_>, key: &str, value: f64) {
    assert_eq!(alter(client, entity, &[(key, Some(value))], false).await, (ErrorCode::NONE, None));
}

/// The entities that match a filter, one line each, or the error.
async fn describe(
    client: &mut Client,
    filter: &[(&str, i8, Option<&str>)],
    strict: bool,
) -> Result<Vec<String>, ErrorCode> {
    let components = filter.iter().map(|(kind, match_type, name)| ComponentData {
        entity_type: Str::from(*kind),
        match_type: *match_type,
        match_: name.map(Str::from),
    });
    let request = DescribeClientQuotasRequest { components: components.collect(), strict };
    let response = call!(client, DescribeClientQuotas 1, request);
    assert_eq!(response.error_code.is_error(), response.error_message.is_some());
    let Some(entries) = response.entries else { return Err(response.error_code) };
    let lines = entries.iter().map(|entry| {
        let name = |name: &Option<Str>| name.as_ref().map_or("<default>".to_owned(), |name| name.to_string());
        let parts =
            entry.entity.iter().map(|part| format!("{}={}", part.entity_type, name(&part.entity_name)));
        let values = entry.values.iter().map(|value| format!("{}={}", value.key, value.value));
        parts.chain(values).collect::<Vec<_>>().join(" ")
    });
    Ok(lines.collect())
}

#[tokio::test]
async fn quotas_are_described_and_stored_in_kafkas_znodes() {
    let node = Node::start().await;
    let mut client = node.client().await;
    assert_eq!(describe(&mut client, &[], false).await, Ok(Vec::new()));
    let both = [("user", Some("a b")), ("client-id", Some("c/1"))];
    set(&mut client, &both, "producer_byte_rate", 1024.0).await;
    set(&mut client, &both, "request_percentage", 12.5).await;
    set(&mut client, &[("user", None), ("client-id", None)], "consumer_byte_rate", 1.0).await;
    set(&mut client, &[("user", None)], "consumer_byte_rate", 2.0).await;
    set(&mut client, &[("client-id", Some("c/1"))], "controller_mutation_rate", 3.0).await;
    set(&mut client, &[("ip", None)], "connection_creation_rate", 1000.0).await;
    set(&mut client, &[("ip", Some("::1"))], "connection_creation_rate", 500.0).await;
    let of_both = "user=a b client-id=c/1 producer_byte_rate=1024 request_percentage=12.5";
    let of_defaults = "user=<default> client-id=<default> consumer_byte_rate=1";
    let (of_user, of_client) =
        ("user=<default> consumer_byte_rate=2", "client-id=c/1 controller_mutation_rate=3");
    let (of_ip, of_ips) =
        ("ip=::1 connection_creation_rate=500", "ip=<default> connection_creation_rate=1000");
    let all = [of_user, of_defaults, of_both, of_client, of_ips, of_ip];
    for (filter, strict, shown) in [
        (&[][..], false, &all[..]),
        (&[], true, &[]),
        (&[("user", EXACT, Some("a b")), ("client-id", EXACT, Some("c/1"))], true, &[of_both]),
        (&[("user", EXACT, Some("a b"))], true, &[]),
        (&[("user", EXACT, Some("a b"))], false, &[of_both]),
        (&[("user", DEFAULT, None)], true, &[of_user]),
        (&[("user", ANY, None)], true, &[of_user]),
        (&[("user", ANY, None)], false, &[of_user, of_defaults, of_both]),
        (&[("user", ANY, None), ("client-id", ANY, None)], true, &[of_defaults, of_both]),
        (&[("client-id", EXACT, Some("c/1"))], false, &[of_both, of_client]),
        (&[("ip", ANY, None)], true, &[of_ips, of_ip]),
    ] {
        assert_eq!(
            describe(&mut client, filter, strict).await,
            Ok(shown.iter().map(|line| (*line).to_owned()).collect()),
            "{filter:?}"
        );
    }
    let path = "/config/users/a%20b/clients/c%2F1";
    let (data, _) = node.tree.get(path).await.expect("a session").expect("the znode is there");
    let stored = r#"{"version":1,"config":{"producer_byte_rate":"1024","request_percentage":"12.5"}}"#;
    assert_eq!(data.as_deref(), Some(stored.as_bytes()));
    // Removing an entity's last quota deletes its znodes.
    let none = [("producer_byte_rate", None), ("request_percentage", None), ("never_set", None)];
    assert_eq!(alter(&mut client, &both, &none, false).await, (ErrorCode::NONE, None));
    for path in [path, "/config/users/a%20b"] {
        assert_eq!(node.tree.get(path).await.expect("a session"), None, "{path}");
    }
    assert_eq!(describe(&mut client, &[("user", ANY, None)], false).await.map(|lines| lines.len()), Ok(2));
    node.stop().await;
}

#[tokio::test]
async fn a_users_password_survives_quota_changes() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let config = |more: &str| format!(r#"{{"version":1,"config":{{"SCRAM-SHA-256":"secret"{more}}}}}"#);
    let data = Some(Bytes::from(config("")));
    let (path, mode) = ("/config/users/ANONYMOUS".to_owned(), CreateMode::Persistent);
    let create = Write::Create { path: path.clone(), data, mode, acl: None };
    node.tree.multi(vec![create]).await.expect("it is new");
    let stored = async || node.tree.get(&path).await.expect("a session").and_then(|(data, _)| data);
    set(&mut client, ANONYMOUS, "producer_byte_rate", 5.0).await;
    assert_eq!(stored().await, Some(Bytes::from(config(r#","producer_byte_rate":"5""#))));
    let taken = alter(&mut client, ANONYMOUS, &[("producer_byte_rate", None)], false).await;
    assert_eq!((taken, stored().await), ((ErrorCode::NONE, None), Some(Bytes::from(config("")))));
    // An unparsable znode may also contain a password.
    let broken = Write::Set { path: path.clone(), data: Some(Bytes::from_static(b"no json")), version: -1 };
    node.tree.multi(vec![broken]).await.expect("it is there");
    let (code, reason) = alter(&mut client, ANONYMOUS, &[("producer_byte_rate", Some(1.0))], false).await;
    assert_eq!(code, ErrorCode::INVALID_REQUEST);
    assert!(reason.is_some_and(|reason| reason.contains(&path) && !reason.contains("secret")));
    node.stop().await;
}

#[tokio::test]
async fn znodes_written_by_hand_are_quotas_too() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let data = Some(Bytes::from_static(br#"{"version":1,"config":{"consumer_byte_rate":"77"}}"#));
    let create = |path: &str, data| Write::Create {
        path: path.to_owned(),
        data,
        mode: CreateMode::Persistent,
        acl: None,
    };
    let writes = vec![
        create("/config/clients/app", data.clone()),
        create("/config/users/<default>", None),
        create("/config/users/<default>/clients", None),
        create("/config/users/<default>/clients/app", data),
    ];
    node.tree.multi(writes).await.expect("they are new");
    wait_until(|| node.controller.view().quotas.entries().count() == 2).await;
    let shown = describe(&mut client, &[("client-id", EXACT, Some("app"))], false).await;
    let lines = ["user=<default> client-id=app consumer_byte_rate=77", "client-id=app consumer_byte_rate=77"];
    assert_eq!(shown, Ok(lines.map(str::to_owned).to_vec()));
    let delete = Write::Delete { path: "/config/clients/app".to_owned(), version: -1 };
    node.tree.multi(vec![delete]).await.expect("it is there");
    wait_until(|| node.controller.view().quotas.entries().count() == 1).await;
    node.stop().await;
}

#[tokio::test]
async fn invalid_quotas_are_rejected_with_kafkas_error_codes() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let long = "x".repeat(300);
    let (ann, rate) = (("user", Some("ann")), ("producer_byte_rate", Some(1.0)));
    let cases: [(Entity<'_>, Ops<'_>, &str); 10] = [
        (&[], &[rate], "Invalid empty client quota entity"),
        (&[("user", Some(""))], &[rate], "Empty user not supported"),
        (&[("group", Some("g"))], &[rate], "Unhandled client quota entity type: group"),
        (&[ann, ann], &[rate], "Invalid client quota entity, duplicate entity entry user"),
        (&[ann, ("ip", None)], &[rate], "An IP entity cannot be combined with a user or client ID."),
        (&[ann], &[rate, rate], "Duplicate quota key producer_byte_rate"),
        (&[ann], &[("retention.ms", Some(1.0))], "Invalid configuration key retention.ms"),
        (&[ann], &[("producer_byte_rate", Some(0.0))], "Quota producer_byte_rate must be greater than 0"),
        (
            &[("ip", Some("a/b"))],
            &[("connection_creation_rate", Some(1.0))],
            "a/b is not a valid IP or resolvable host.",
        ),
        (
            &[("ip", Some(&long))],
            &[("connection_creation_rate", Some(1.0))],
            " is not a valid IP or resolvable host.",
        ),
    ];
    for (entity, ops, reason) in cases {
        for validate_only in [true, false] {
            let (code, text) = alter(&mut client, entity, ops, validate_only).await;
            assert_eq!(code, ErrorCode::INVALID_REQUEST, "{reason}");
            assert!(text.as_ref().is_some_and(|text| text.ends_with(reason)), "{text:?}");
        }
    }
    let twice = vec![entry(&[ann], &[rate]), entry(&[ann], &[rate]), entry(&[("user", None)], &[rate])];
    let request = AlterClientQuotasRequest { entries: twice, validate_only: false };
    let codes = call!(client, AlterClientQuotas 0, request).entries.into_iter().map(|entry| entry.error_code);
    let refused = ErrorCode::INVALID_REQUEST;
    assert_eq!(codes.collect::<Vec<_>>(), [refused, refused, ErrorCode::NONE]);
    assert_eq!(alter(&mut client, &[ann], &[rate], true).await, (ErrorCode::NONE, None));
    assert_eq!(describe(&mut client, &[], false).await.map(|lines| lines.len()), Ok(1), "validated only");
    for (filter, code) in [
        (&[("", EXACT, Some("x"))][..], ErrorCode::INVALID_REQUEST),
        (&[("group", EXACT, Some("x"))], ErrorCode::UNSUPPORTED_VERSION),
        (&[("user", EXACT, None)], ErrorCode::INVALID_REQUEST),
        (&[("user", DEFAULT, Some("x"))], ErrorCode::INVALID_REQUEST),
        (&[("user", 3, None)], ErrorCode::INVALID_REQUEST),
        (&[("user", ANY, None), ("user", ANY, None)], ErrorCode::INVALID_REQUEST),
        (&[("user", ANY, None), ("ip", ANY, None)], ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(describe(&mut client, filter, false).await, Err(code), "{filter:?}");
    }
    node.stop().await;
}
