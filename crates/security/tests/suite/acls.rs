//! Tests of Kafka ACLs: decisions against a naive model, the znode JSON of Kafka 3.9, and request filters.

use std::collections::BTreeSet;
use std::net::IpAddr;

use proptest::prelude::*;
use security::authorizer::payload;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternFilter,
    PatternType, ResourcePattern, ResourceType,
};
use security::{Authorizer, Principal, Proof, Subject, SubjectRules, parse_super_users};

use AclOperation::{All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};
use AclPermissionType::{Allow, Deny};
use PatternType::{Literal, Prefixed};
use ResourceType::{Cluster, Group, Topic};

fn user_subject(name: &str) -> Subject {
    let proof = Proof::Sasl { name: name.to_owned() };
    SubjectRules::default().subject(&proof).expect("nothing to map")
}

fn at(host: &str) -> IpAddr {
    host.parse().expect("an address")
}

fn pattern(resource_type: ResourceType, pattern_type: PatternType, name: &str) -> ResourcePattern {
    ResourcePattern { resource_type, pattern_type, name: name.to_owned() }
}

fn entry(
    principal: &str,
    permission_type: AclPermissionType,
    operation: AclOperation,
    host: &str,
) -> AccessControlEntry {
    let principal = principal.parse().expect("a principal");
    AccessControlEntry { principal, host: host.to_owned(), operation, permission_type }
}

/// One Kafka ACL after the other, as a tool would add them.
fn authorizer(acls: &[(ResourcePattern, AccessControlEntry)]) -> Authorizer {
    let mut authorizer = Authorizer::default();
    for (pattern, entry) in acls {
        let mut entries = authorizer.entries(pattern).expect("they are readable").to_vec();
        entries.push(entry.clone());
        authorizer.set(pattern, entries);
    }
    authorizer
}

#[test]
fn patterns_match_by_name_prefix_and_wildcard() {
    let authorizer = authorizer(&[
        (pattern(Topic, Literal, "orders"), entry("User:ann", Allow, Read, "*")),
        (pattern(Topic, Prefixed, "pay"), entry("User:bob", Allow, Write, "10.0.0.1")),
        (pattern(Topic, Literal, "*"), entry("User:carl", Allow, Describe, "*")),
        (pattern(Topic, Literal, "payroll"), entry("User:*", Deny, Write, "*")),
        (pattern(Cluster, Literal, "kafka-cluster"), entry("User:ann", Allow, AlterConfigs, "*")),
    ]);
    let cases = [
        ("ann", "10.0.0.1", Read, Topic, "orders", true),
        ("ann", "10.0.0.1", Describe, Topic, "orders", true),
        ("ann", "10.0.0.1", Write, Topic, "orders", false),
        ("ann", "10.0.0.1", Read, Topic, "orders2", false),
        ("ann", "10.0.0.1", Read, Group, "orders", false),
        ("bob", "10.0.0.1", Write, Topic, "pay", true),
        ("bob", "10.0.0.1", Write, Topic, "payments", true),
        ("bob", "10.0.0.2", Write, Topic, "payments", false),
        ("bob", "::ffff:10.0.0.1", Write, Topic, "payments", true),
        ("bob", "10.0.0.1", Write, Topic, "payroll", false),
        ("bob", "10.0.0.1", Describe, Topic, "payroll", true),
        ("bob", "10.0.0.1", Write, Topic, "pa", false),
        ("carl", "::1", Describe, Topic, "anything", true),
        ("carl", "::1", Read, Topic, "anything", false),
        ("ann", "::1", DescribeConfigs, Cluster, "kafka-cluster", true),
        ("ann", "::1", Describe, Cluster, "kafka-cluster", false),
    ];
    for (who, host, operation, resource_type, name, wanted) in cases {
        let is_allowed = authorizer.is_allowed(&user_subject(who), at(host), operation, resource_type, name);
        assert_eq!(is_allowed, wanted, "{who} at {host} {operation} {resource_type} {name}");
    }
}

#[test]
fn hosts_are_addresses_or_subnets_however_they_are_written() {
    for (written, host, wanted) in [
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("::1", "::1", true),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("localhost", "127.0.0.1", false),
        ("10.0.0.0/8", "10.0.0.1", true),
        ("10.0.0.0/8", "11.0.0.0", false),
        ("10.0.0.7/24", "10.0.0.0", true),
        ("10.0.0.0/24", "::ffff:10.0.0.255", true),
        ("10.0.0.1/32", "10.0.0.1", true),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "10.0.0.1", false),
        ("2001:db8::/32", "2001:db8:ffff::1", true),
        ("2001:db8::/32", "2001:db9::1", false),
    ] {
        let authorizer =
            authorizer(&[(pattern(Topic, Literal, "t"), entry("User:ann", Allow, Read, written))]);
        assert_eq!(
            authorizer.is_allowed(&user_subject("ann"), at(host), Read, Topic, "t"),
            wanted,
            "{written} {host}"
        );
    }
}

#[test]
fn super_users_bypass_acls_and_resources_without_acls_can_be_open() {
    let rules = SubjectRules {
        super_users: parse_super_users("User:root").expect("it is good"),
        ..SubjectRules::default()
    };
    let root = rules.subject(&Proof::Sasl { name: "root".to_owned() }).expect("nothing to map");
    let denied = (pattern(Topic, Literal, "t"), entry("User:*", Deny, All, "*"));
    let mut authorizer =
        authorizer(&[denied, (pattern(Topic, Prefixed, "x"), entry("User:ann", Allow, Read, "*"))]);
    let may = |authorizer: &Authorizer, who: &Subject, name: &str| {
        authorizer.is_allowed(who, at("::1"), Read, Topic, name)
    };
    assert!(may(&authorizer, &root, "t") && !may(&authorizer, &user_subject("ann"), "t"));
    assert!(!may(&authorizer, &user_subject("bob"), "other"), "a resource without ACLs is denied");
    authorizer.allow_everyone_if_no_acl_found = true;
    assert!(
        may(&authorizer, &user_subject("bob"), "other") && may(&authorizer, &Subject::anonymous(), "other")
    );
    assert!(!may(&authorizer, &user_subject("bob"), "xyz"), "an entry for another principal denies access");
    authorizer.set(&pattern(Topic, Prefixed, "x"), Vec::new());
    assert!(may(&authorizer, &user_subject("bob"), "xyz"), "a pattern without entries is none");
}

#[test]
fn unparsable_acls_deny_all_but_super_users() {
    let rules = SubjectRules {
        super_users: parse_super_users("User:root").expect("it is good"),
        ..SubjectRules::default()
    };
    let root = rules.subject(&Proof::Sasl { name: "root".to_owned() }).expect("nothing to map");
    let mut authorizer = authorizer(&[(pattern(Topic, Literal, "*"), entry("User:*", Allow, All, "*"))]);
    authorizer.allow_everyone_if_no_acl_found = true;
    let broken = pattern(Topic, Prefixed, "pay");
    authorizer.set_unreadable(&broken);
    let may = |authorizer: &Authorizer, who: &Subject, name: &str| {
        authorizer.is_allowed(who, at("::1"), Read, Topic, name)
    };
    assert!(
        !may(&authorizer, &user_subject("ann"), "payments")
            && may(&authorizer, &user_subject("ann"), "orders")
    );
    assert!(may(&authorizer, &root, "payments"));
    assert_eq!(authorizer.entries(&broken), None);
    authorizer.set(&broken, Vec::new());
    assert!(may(&authorizer, &user_subject("ann"), "payments"));
}

#[test]
fn authorized_operations_are_reported() {
    let authorizer = authorizer(&[
        (pattern(Topic, Literal, "t"), entry("User:ann", Allow, Write, "*")),
        (pattern(Group, Literal, "*"), entry("User:*", Allow, All, "*")),
    ]);
    let bits =
        |operations: &[AclOperation]| operations.iter().map(|operation| 1 << operation.code()).sum::<i32>();
    let reported =
        |resource_type| authorizer.authorized_operations(&user_subject("ann"), at("::1"), resource_type, "t");
    assert_eq!(reported(Topic), bits(&[Write, Describe]));
    assert_eq!(reported(Group), bits(&[Read, Delete, Describe, DescribeConfigs, AlterConfigs]));
    assert_eq!(reported(Cluster), 0);
}

#[test]
fn znodes_hold_what_kafka_3_9_writes() {
    let ann = entry("User:ann", Allow, Read, "*");
    let odd = entry("User:CN=ä \"x\\y\"/z,O=\u{1}", Deny, DescribeConfigs, "10.0.0.1");
    // Kafka 3.9.1's AclEntry wrote these.
    let one = r#"{"acls":[{"principal":"User:ann","permissionType":"Allow","host":"*","operation":"Read"}],"version":1}"#;
    let two = r#"{"acls":[{"principal":"User:ann","permissionType":"Allow","host":"*","operation":"Read"},{"principal":"User:CN=ä \"x\\y\"/z,O=\u0001","permissionType":"Deny","host":"10.0.0.1","operation":"DescribeConfigs"}],"version":1}"#;
    for (entries, text) in [(vec![ann.clone()], one), (vec![ann.clone(), odd], two)] {
        assert_eq!(String::from_utf8_lossy(&payload::encode(&entries)), text);
        assert_eq!(payload::decode(text.as_bytes()), Ok(entries));
    }
    let by_hand = r#"{"version": 1, "note": "mine", "acls": [{"host":"*","operation":"READ","permissionType":"allow","principal":"User:ann"}]}"#;
    assert_eq!(payload::decode(by_hand.as_bytes()), Ok(vec![ann]));
    assert_eq!(payload::decode(b""), Ok(vec![]));
    for (from, to, reason) in [
        ("\"version\":1", "\"version\":2", "found version 2"),
        ("Read", "Reed", "unknown operation \"Reed\""),
        ("Allow", "Permit", "unknown permission type \"Permit\""),
        ("User:ann", "ann", "invalid principal"),
        ("\"host\":\"*\",", "", "host"),
        (",\"version\":1}", "", "EOF"),
    ] {
        let error = payload::decode(one.replace(from, to).as_bytes()).expect_err(from).to_string();
        assert!(error.contains(reason), "{from}: {error}");
    }
}

#[test]
fn names_and_numbers_are_kafkas() {
    assert_eq!((All.code(), Read.code(), AclOperation::TwoPhaseCommit.code()), (2, 3, 15));
    assert_eq!((Topic.code(), ResourceType::User.code(), Deny.code(), Prefixed.code()), (2, 7, 2, 4));
    assert_eq!(ResourceType::from_name("transactionalid"), Some(ResourceType::TransactionalId));
    assert_eq!(ResourceType::TransactionalId.name(), "TransactionalId");
    assert_eq!(
        (ResourceType::from_filter_code(1), ResourceType::from_filter_code(4)),
        (Ok(None), Ok(Some(Cluster)))
    );
    for code in [-1, 0, 1, 8] {
        let error = ResourceType::from_code(code).expect_err("no type").to_string();
        assert_eq!(error, format!("unknown resource type {code}"));
    }
    for operation in AclOperation::VALUES {
        assert_eq!(
            (AclOperation::from_code(operation.code()), AclOperation::from_name(operation.name())),
            (Ok(*operation), Some(*operation))
        );
    }
}

#[test]
fn patterns_that_no_znode_can_hold_are_refused() {
    assert_eq!(pattern(Cluster, Literal, "kafka-cluster").check(), Ok(()));
    assert_eq!(pattern(Group, Prefixed, "ä b/c").check(), Ok(()));
    for (resource_type, name) in [(Topic, ""), (Cluster, "other")] {
        assert!(pattern(resource_type, Literal, name).check().is_err(), "{name:?}");
    }
}

#[test]
fn filters_find_by_pattern_and_entry() {
    let authorizer = authorizer(&[
        (pattern(Topic, Literal, "*"), entry("User:*", Allow, Describe, "*")),
        (pattern(Topic, Literal, "pay"), entry("User:ann", Allow, Read, "10.0.0.1")),
        (pattern(Topic, Prefixed, "pay"), entry("User:ann", Deny, Read, "*")),
        (pattern(Topic, Prefixed, "pa"), entry("User:bob", Allow, Write, "*")),
        (pattern(Group, Literal, "pay"), entry("User:ann", Allow, Read, "*")),
    ]);
    let found = |filter: AclBindingFilter| -> Vec<String> {
        let text = |AclBinding { pattern, entry }: AclBinding| {
            format!(
                "{}:{}:{} {} {}",
                pattern.resource_type, pattern.pattern_type, pattern.name, entry.principal, entry.operation
            )
        };
        authorizer.bindings(&filter).map(text).collect()
    };
    let any = AclBindingFilter::default;
    let named = |name: &str, pattern| AclBindingFilter { name: Some(name.to_owned()), pattern, ..any() };
    let all = "Topic:Literal:* User:* Describe";
    let (pay, pay_prefix) = ("Topic:Literal:pay User:ann Read", "Topic:Prefixed:pay User:ann Read");
    let (pa_prefix, group) = ("Topic:Prefixed:pa User:bob Write", "Group:Literal:pay User:ann Read");
    assert_eq!(found(any()), [all, pay, pa_prefix, pay_prefix, group]);
    assert_eq!(found(named("pay", PatternFilter::Any)), [pay, pay_prefix, group]);
    assert_eq!(found(named("pay", PatternFilter::Only(Literal))), [pay, group]);
    assert_eq!(found(named("*", PatternFilter::Only(Literal))), [all]);
    assert_eq!(found(named("payments", PatternFilter::Match)), [all, pa_prefix, pay_prefix]);
    assert_eq!(found(AclBindingFilter { resource_type: Some(Group), ..any() }), [group]);
    assert_eq!(found(AclBindingFilter { principal: Some("User:*".into()), ..any() }), [all]);
    assert_eq!(found(AclBindingFilter { host: Some("10.0.0.1".into()), ..any() }), [pay]);
    assert_eq!(found(AclBindingFilter { operation: Some(Write), ..any() }), [pa_prefix]);
    assert_eq!(found(AclBindingFilter { permission_type: Some(Deny), ..any() }), [pay_prefix]);
    let codes = [1, 2, 3, 4].map(PatternFilter::from_code);
    let wanted = [
        PatternFilter::Any,
        PatternFilter::Match,
        PatternFilter::Only(Literal),
        PatternFilter::Only(Prefixed),
    ];
    assert_eq!(codes, wanted.map(Ok));
    assert!(PatternFilter::from_code(0).is_err());
}

#[test]
fn ten_thousand_entries_give_the_same_decisions_as_few() {
    let mut authorizer = Authorizer::default();
    for number in 0..5_000 {
        let user = format!("User:u{number}");
        authorizer.set(
            &pattern(Topic, Prefixed, &format!("team-{number}-")),
            vec![entry(&user, Allow, Write, "*")],
        );
    }
    let shared = (0..5_000).map(|number| entry(&format!("User:u{number}"), Allow, Read, "*")).collect();
    authorizer.set(&pattern(Topic, Literal, "shared"), shared);
    for number in 0..5_000 {
        let who = user_subject(&format!("u{number}"));
        let may = |operation, name: &str| authorizer.is_allowed(&who, at("::1"), operation, Topic, name);
        assert!(may(Read, "shared") && !may(Write, "shared"));
        assert!(may(Write, &format!("team-{number}-x")) && !may(Write, &format!("team-{}-x", number + 1)));
    }
    assert!(authorizer.is_allowed_on_any(&user_subject("u4999"), at("::1"), Write, Topic));
    assert!(!authorizer.is_allowed_on_any(&user_subject("u5000"), at("::1"), Write, Topic));
    assert_eq!(authorizer.bindings(&AclBindingFilter::default()).count(), 10_000);
}

/// Few names with common prefixes, few principals and few hosts, so that entries overlap.
fn any_acl() -> impl Strategy<Value = (ResourcePattern, AccessControlEntry)> {
    let names = prop::sample::select(vec!["a", "ab", "aba", "abb", "b", "bä", "ä", "äb", "*"]);
    let operations = vec![All, Read, Write, Describe, Alter, DescribeConfigs, AlterConfigs, Create];
    let entries = (
        prop::sample::select(vec!["User:ann", "User:bob", "User:*", "Group:ann"]),
        prop_oneof![3 => Just(Allow), 1 => Just(Deny)],
        prop::sample::select(operations),
        prop::sample::select(vec!["*", "10.0.0.1", "10.0.0.2"]),
    );
    let patterns =
        (prop::sample::select(vec![Topic, Group]), prop::sample::select(vec![Literal, Prefixed]), names);
    (
        patterns.prop_map(|(resource_type, pattern_type, name)| pattern(resource_type, pattern_type, name)),
        entries.prop_map(|(principal, permission, operation, host)| {
            entry(principal, permission, operation, host)
        }),
    )
}

/// The rules from Kafka's documentation, evaluated ACL by ACL.
fn naive(
    acls: &[(ResourcePattern, AccessControlEntry)],
    is_open: bool,
    who: &str,
    operation: AclOperation,
    resource_type: ResourceType,
    name: &str,
) -> bool {
    let covers = |pattern: &ResourcePattern| match pattern.pattern_type {
        Literal => pattern.name == name || pattern.name == "*",
        Prefixed => name.starts_with(&pattern.name),
    };
    let covering: Vec<&AccessControlEntry> = acls
        .iter()
        .filter(|(pattern, _)| pattern.resource_type == resource_type && covers(pattern))
        .map(|(_, entry)| entry)
        .collect();
    let has = |permission: AclPermissionType, operations: &[AclOperation]| {
        covering.iter().any(|entry| {
            entry.permission_type == permission
                && operations.contains(&entry.operation)
                && (entry.principal == Principal::user(who) || entry.principal.to_string() == "User:*")
                && ["*", "10.0.0.1"].contains(&entry.host.as_str())
        })
    };
    let allowing: &[AclOperation] = match operation {
        Describe => &[All, Describe, Read, Write, Delete, Alter],
        DescribeConfigs => &[All, DescribeConfigs, AlterConfigs],
        _ => &[All, operation],
    };
    if covering.is_empty() { is_open } else { !has(Deny, &[All, operation]) && has(Allow, allowing) }
}

/// Every name of up to three letters, and some that are longer than any pattern; no pattern has a `z`.
fn every_name() -> Vec<String> {
    let longer = |names: &[String]| -> Vec<String> {
        names.iter().flat_map(|name| ["a", "b", "ä", "z"].map(|letter| format!("{name}{letter}"))).collect()
    };
    let one = longer(&[String::new()]);
    let two = longer(&one);
    let three = longer(&two);
    let four = three.iter().map(|name| format!("{name}z")).collect();
    [one, two, three, four, vec!["*".to_owned(), "*z".to_owned()]].concat()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn decisions_are_those_of_the_naive_model(
        acls in prop::collection::vec(any_acl(), 0..12),
        gone in prop::collection::vec(any::<prop::sample::Index>(), 0..3),
        is_open in any::<bool>(),
    ) {
        let mut authorizer = authorizer(&acls);
        authorizer.allow_everyone_if_no_acl_found = is_open;
        let gone: BTreeSet<ResourcePattern> =
            gone.iter().filter(|_| !acls.is_empty()).map(|index| index.get(&acls).0.clone()).collect();
        gone.iter().for_each(|pattern| authorizer.set(pattern, Vec::new()));
        let left: Vec<_> = acls.into_iter().filter(|(pattern, _)| !gone.contains(pattern)).collect();
        let names = every_name();
        for who in ["ann", "carl"] {
            let subject = user_subject(who);
            for operation in [Read, Describe, DescribeConfigs, Create] {
                let mut any = false;
                for name in &names {
                    let wanted = naive(&left, is_open, who, operation, Topic, name);
                    let is_allowed = authorizer.is_allowed(&subject, at("10.0.0.1"), operation, Topic, name);
                    prop_assert_eq!(is_allowed, wanted, "{} {} {}", who, operation, name);
                    any |= wanted;
                }
                prop_assert_eq!(authorizer.is_allowed_on_any(&subject, at("10.0.0.1"), operation, Topic), any, "{} {}", who, operation);
            }
        }
        let known: BTreeSet<AclBinding> = left.into_iter().map(|(pattern, entry)| AclBinding { pattern, entry }).collect();
        prop_assert!(authorizer.bindings(&AclBindingFilter::default()).eq(known.into_iter()));
    }
}

#[test]
fn a_deny_for_a_subnet_overrides_an_allow_for_all_hosts() {
    let acl = |permission, host| (pattern(Topic, Literal, "t"), entry("User:ann", permission, Write, host));
    let authorizer = authorizer(&[acl(Allow, "*"), acl(Deny, "127.0.0.0/8")]);
    let may_write = |host| authorizer.is_allowed(&user_subject("ann"), at(host), Write, Topic, "t");
    assert_eq!((may_write("127.0.0.1"), may_write("192.0.2.1")), (false, true));
}

#[test]
fn an_acl_that_can_match_no_request_is_invalid() {
    let is_valid = |pattern, entry| AclBinding { pattern, entry }.check().is_ok();
    let (orders, deny) = (|| pattern(Topic, Literal, "orders"), || entry("User:ann", Deny, Read, "*"));
    for host in ["*", "::1", "10.0.0.0/8", "2001:db8::/32"] {
        assert!(is_valid(orders(), entry("User:ann", Deny, Read, host)), "{host}");
    }
    for host in ["", "localhost", "10.0.0.*", "10.0.0.0/33", "10.0/8", "[::1]", "::ffff:10.0.0.0/104", " ::1"]
    {
        assert!(!is_valid(orders(), entry("User:ann", Deny, Read, host)), "{host}");
    }
    for principal in ["Group:staff", "user:ann", "User:"] {
        assert!(!is_valid(orders(), entry(principal, Deny, Read, "*")), "{principal}");
    }
    assert!(
        is_valid(pattern(Topic, Literal, "*"), deny()) && is_valid(pattern(Group, Literal, "a*"), deny())
    );
    assert!(
        !is_valid(pattern(Topic, Literal, "orders*"), deny())
            && !is_valid(pattern(Topic, Prefixed, "*"), deny())
    );
    assert!(!is_valid(pattern(Group, Literal, "g"), entry("User:ann", Deny, Write, "*")));
    assert!(is_valid(pattern(Cluster, Literal, "kafka-cluster"), entry("User:ann", Deny, Delete, "*")));
}
