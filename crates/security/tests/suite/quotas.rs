//! Tests of client quotas: which limit applies, and the arithmetic of Kafka's rate meters.

use std::collections::BTreeMap;

use proptest::prelude::*;
use security::quota::{
    ClientQuota, ClientQuotaType, ClientQuotas, Entity, IpQuotas, Limits, Rate, TokenBucket, Windows,
};

use ClientQuotaType::{Consumer, Producer};

fn limits(pairs: &[(&str, &'static str)]) -> Limits {
    let pairs: BTreeMap<&str, &'static str> = pairs.iter().copied().collect();
    Limits::from_config(|key| pairs.get(key).copied()).expect("they are numbers")
}

fn named(name: &str) -> Entity {
    Entity::Named(name.to_owned())
}

#[test]
fn the_most_specific_limit_applies() {
    // In order of increasing precedence, each with whether users and client ids are metered separately.
    let places = [
        (None, Some(Entity::Default), (false, true)),
        (None, Some(named("app")), (false, true)),
        (Some(Entity::Default), None, (true, false)),
        (Some(Entity::Default), Some(Entity::Default), (true, true)),
        (Some(Entity::Default), Some(named("app")), (true, true)),
        (Some(named("ann")), None, (true, false)),
        (Some(named("ann")), Some(Entity::Default), (true, true)),
        (Some(named("ann")), Some(named("app")), (true, true)),
    ];
    let mut quotas = ClientQuotas::default();
    assert_eq!(quotas.quota(Producer, "ann", "app"), None);
    let rates = ["1", "2", "3", "4", "5", "6", "7", "8"];
    for ((user, client_id, (per_user, per_client_id)), rate) in places.iter().zip(rates) {
        quotas.set(user.as_ref(), client_id.as_ref(), limits(&[("producer_byte_rate", rate)]));
        let wanted = ClientQuota {
            limit: rate.parse().expect("a number"),
            per_user: *per_user,
            per_client_id: *per_client_id,
        };
        assert_eq!(quotas.quota(Producer, "ann", "app"), Some(wanted), "{user:?} {client_id:?}");
        assert_eq!(quotas.quota(Consumer, "ann", "app"), None, "a limit for producers is none for consumers");
    }
    let limit =
        |user: &str, client_id: &str| quotas.quota(Producer, user, client_id).map(|quota| quota.limit);
    assert_eq!(
        [limit("ann", "x"), limit("bob", "app"), limit("bob", "x"), limit("bob", "")],
        [7.0, 5.0, 4.0, 4.0].map(Some)
    );
    for (user, client_id, _) in &places {
        quotas.set(user.as_ref(), client_id.as_ref(), Limits::default());
    }
    assert_eq!(quotas.quota(Producer, "ann", "app"), None);
}

#[test]
fn limits_must_be_positive_numbers() {
    let all = limits(&[
        ("producer_byte_rate", "1024"),
        ("request_percentage", " 12.5 "),
        ("SCRAM-SHA-256", "salt="),
    ]);
    let mut quotas = ClientQuotas::default();
    quotas.set(None, Some(&Entity::Default), all);
    assert_eq!(quotas.quota(ClientQuotaType::Request, "ann", "x").map(|quota| quota.limit), Some(12.5));
    for bad in ["", "0", "-1", "many", "inf", "NaN"] {
        let error = Limits::from_config(|key| (key == "consumer_byte_rate").then_some(bad)).expect_err(bad);
        assert_eq!(
            error.to_string(),
            format!("consumer_byte_rate is {bad:?}, but must be a positive number")
        );
    }
}

#[test]
fn what_is_set_can_be_listed_and_looked_up() {
    let mut quotas = ClientQuotas::default();
    assert_eq!(quotas.entries().count(), 0);
    let places = [
        (Some(named("ann")), Some(Entity::Default)),
        (Some(Entity::Default), None),
        (None, Some(named("app"))),
        (None, Some(Entity::Default)),
    ];
    for (user, client_id) in &places {
        assert_eq!(quotas.exactly(user.as_ref(), client_id.as_ref()), Limits::default());
        assert!(!quotas.has(Producer));
        quotas.set(user.as_ref(), client_id.as_ref(), limits(&[("producer_byte_rate", "7")]));
        assert_eq!(quotas.exactly(user.as_ref(), client_id.as_ref()).get(Producer), Some(7.0));
        assert!(quotas.has(Producer) && !quotas.has(Consumer));
        let listed: Vec<_> = quotas.entries().map(|(user, client_id, _)| (user, client_id)).collect();
        assert_eq!(listed, [(user.clone(), client_id.clone())]);
        quotas.set(user.as_ref(), client_id.as_ref(), Limits::default());
    }
    quotas.set(Some(&named("ann")), None, limits(&[("producer_byte_rate", "7")]));
    assert_eq!(quotas.exactly(Some(&named("ann")), Some(&named("app"))), Limits::default());
    assert_eq!(quotas.exactly(Some(&named("bob")), None), Limits::default());
}

#[test]
fn addresses_have_limits_too() {
    let at = |text: &str| text.parse().expect("an address");
    let mut quotas = IpQuotas::default();
    assert_eq!(quotas.limit(at("::1")), None);
    quotas.set(None, 10.0);
    quotas.set(Some(at("::ffff:10.0.0.1")), 3.0);
    assert_eq!([quotas.limit(at("10.0.0.1")), quotas.limit(at("10.0.0.2"))], [Some(3.0), Some(10.0)]);
    assert_eq!(IpQuotas::read("4"), Ok(4.0));
    assert!(IpQuotas::read("x").is_err());
}

#[test]
fn an_idle_rate_can_be_dropped() {
    let (mut rate, mut bucket) = (Rate::new(Windows::default()), TokenBucket::new(Windows::default()));
    assert!(rate.is_idle(0) && bucket.is_full(2.0, 0));
    rate.record(5.0, 100_000);
    assert_eq!([100_000, 110_999, 111_000].map(|now_ms| rate.is_idle(now_ms)), [false, false, true]);
    bucket.take(42.0, 2.0, 100_000);
    assert_eq!([100_000, 120_999, 121_000].map(|now_ms| bucket.is_full(2.0, now_ms)), [false, false, true]);
}

#[test]
fn throttle_times_match_kafkas() {
    // Kafka 3.9.1's Rate with a quota of 500 per second: the moment, what was recorded, the wait.
    let mut rate = Rate::new(Windows::default());
    for (now_ms, amount, wait_ms) in [
        (100_000, 1000.0, 0),
        (100_200, 4000.0, 0),
        (100_999, 500.0, 1),
        (101_000, 3000.0, 7000),
        (103_500, 100.0, 6700),
        (110_999, 2000.0, 10_201),
        (111_000, 5000.0, 20_200),
        (111_001, 1.0, 20_201),
        (122_500, 7000.0, 4000),
        (122_500, 7000.0, 18_000),
        (140_000, 5001.0, 2),
        (140_000, 500.0, 1002),
        (150_999, 1.0, 5),
        (151_000, 6000.0, 2001),
    ] {
        rate.record(amount, now_ms);
        assert_eq!(rate.throttle_ms(500.0, now_ms), wait_ms, "at {now_ms}");
    }
    assert_eq!(Windows::default().max_per_request(500.0), 5000.0);
}

#[test]
fn a_bucket_lets_one_request_exceed_it() {
    // Kafka 3.9.1's TokenBucket with a quota of 2 per second.
    let mut bucket = TokenBucket::new(Windows::default());
    for (now_ms, tokens, expected) in [
        (100_000, 20.0, Ok(())),
        (100_000, 2.0, Ok(())),
        (100_000, 5.0, Ok(())),
        (100_000, 1.0, Err(2500)),
        (101_000, 1.0, Err(1500)),
        (101_500, 1.0, Err(1000)),
        (101_600, 3.0, Err(900)),
        (103_100, 30.0, Ok(())),
        (104_000, 1.0, Err(13_500)),
        (200_000, 23.0, Ok(())),
        (200_000, 1.0, Err(500)),
    ] {
        assert_eq!(bucket.try_take(tokens, 2.0, now_ms), expected, "at {now_ms}");
    }
    // A client that does not support the error is served, and throttled afterwards.
    assert_eq!(bucket.take(1.0, 2.0, 200_000), 1000);
    assert_eq!(bucket.take(1.0, 2.0, 201_500), 0);
}

#[test]
fn a_clock_that_stops_or_goes_back_is_tolerated() {
    let (mut rate, mut bucket) =
        (Rate::new(Windows { count: 1, length_ms: 0 }), TokenBucket::new(Windows::default()));
    for now_ms in [5, 5, 3, 0, u64::MAX, 0] {
        rate.record(1.0, now_ms);
        assert!(rate.per_second(now_ms).is_finite());
        bucket.take(1.0, 1.0, now_ms);
    }
}

/// What counts at a moment, from all that ever happened.
fn naive(events: &[(u64, f64)], now_ms: u64) -> (f64, f64) {
    let mut samples: Vec<(u64, u64, f64)> = Vec::new();
    for (at, amount) in events {
        match samples.last_mut().filter(|(start, ..)| at - start < 1000) {
            Some((_, last, sum)) => (*last, *sum) = (*at, *sum + amount),
            None => samples.push((*at, *at, *amount)),
        }
    }
    samples.retain(|(_, last, _)| now_ms - last < 11_000);
    let elapsed = samples.first().map_or(0, |(start, ..)| now_ms - start);
    let window = if elapsed < 10_000 { 10_000 + elapsed % 1000 } else { elapsed };
    (samples.iter().map(|(.., sum)| sum).sum(), window as f64)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rates_are_those_of_the_naive_model(steps in prop::collection::vec((0_u64..4000, 0_u32..5000), 1..60)) {
        let mut rate = Rate::new(Windows::default());
        let mut events = Vec::new();
        let mut now_ms = 0;
        for (pause, amount) in steps {
            now_ms += pause;
            rate.record(f64::from(amount), now_ms);
            events.push((now_ms, f64::from(amount)));
            for later in [0, 1, 999, 10_000, 12_000] {
                let (amount, window) = naive(&events, now_ms + later);
                prop_assert_eq!(rate.per_second(now_ms + later), amount / window * 1000.0);
            }
        }
    }
}
