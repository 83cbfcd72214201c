//! Tests of the totals, the rates and their limits.
use crate::names::NAMES_MAX;
use crate::rates::CLIENTS_MAX;
use crate::totals::CLOSED_MAX;
use crate::*;

fn key(id: impl ToString) -> ClientKey {
    let (user, software) = (String::new(), String::new());
    ClientKey {
        protocol: Protocol::Kafka,
        user,
        client_id: id.to_string(),
        address: [127, 0, 0, 1].into(),
        software,
    }
}

fn usage(requests: u64) -> Usage {
    let counters = Counters { requests, bytes_in: 100 * requests, ..Counters::default() };
    Usage { connections: 1, counters, ..Usage::default() }
}

fn reading(open: Vec<(ClientKey, Usage)>, closed: &ClosedConnections, at_ms: u64) -> Reading {
    let mut totals = Totals::default();
    totals.add(open, closed.clone());
    Reading::new(totals, at_ms)
}

#[test]
fn rates_add_up_nodes_and_include_closed_connections() {
    let (mut closed, none) = (ClosedConnections::default(), ClosedConnections::default());
    closed.add(key("gone"), usage(1_000));
    let first = reading(vec![(key("flood"), usage(50)), (key("idle"), usage(9_000))], &closed, 1_000);
    closed.add(key("flood"), usage(60));
    closed.add(key("flood"), usage(30));
    let second = reading(vec![(key("idle"), usage(9_000))], &closed, 3_000);
    let other = (2, reading(Vec::new(), &none, 0), reading(vec![(key("flood"), usage(5))], &none, 1_000));
    let rows = rates([(1, first, second), other]);
    let summary = |row: &ClientRates| {
        (row.nodes.clone(), row.connections, row.requests_per_second, row.in_bytes_per_second)
    };
    assert_eq!(
        Vec::from_iter(rows.iter().map(summary)),
        [(vec![1, 2], 1, 25.0, 2_500), (vec![1], 1, 0.0, 0)]
    );
    assert_eq!((rows[0].client_id.as_deref(), &rows[0].user), (Some("flood"), &None));
}

#[test]
fn changing_client_ids_do_not_displace_an_active_client() {
    let mut closed = ClosedConnections::default();
    for id in 0..5 * CLOSED_MAX {
        closed.add(key(id), usage(1));
        closed.add(key("active"), usage(1));
    }
    let mut totals = Totals::default();
    totals.add([], closed);
    assert!(totals.0.len() <= CLOSED_MAX);
    assert_eq!(totals.0[&key("active")].counters.requests, 5 * CLOSED_MAX as u64);
}

#[test]
fn a_client_that_one_reading_omits_gets_no_false_rate() {
    let none = ClosedConnections::default();
    let clients = |last| {
        Vec::from_iter((0..CLIENTS_MAX).map(|id| (key(id), usage(10))).chain([(key("last"), usage(last))]))
    };
    let (first, second) = (reading(clients(9), &none, 0), reading(clients(11), &none, 1_000));
    assert_eq!((first.omitted, second.omitted), (1, 1));
    assert!(rates([(1, first, second)]).iter().all(|row| row.requests_per_second == 0.0));
}

#[test]
fn a_busy_connection_is_sampled_rarely_and_keeps_its_last_names() {
    let (mut sample, mut next_ms, mut sampled) = (NameSample::default(), 0, Vec::new());
    for request in 0..100_000 {
        if request / 10 >= next_ms {
            sampled.push(request.to_string());
            next_ms = sample.add([&*request.to_string()], request / 10);
        }
    }
    assert_eq!(sampled.len(), 160);
    let mut names = sample.names().to_vec();
    names.sort();
    assert_eq!(names, sampled[sampled.len() - NAMES_MAX..]);
    assert_eq!(shortened(&"€".repeat(1_000)).len(), 255);
}
