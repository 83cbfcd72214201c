//! The rules for advertised addresses. A Kafka client sends each request to the address that the partition's leader advertises, so a
//! wrong address fails its requests although all nodes run.
//!
//! Invariant: a finding is an error only if the observer's own listener is affected, or every listener is. Another listener may be
//! meant for local tools, and distinct loopback ports may be the published ports of containers.
use crate::Severity::{Error, Notice};
use crate::{Facts, Finding, Responder, Survey, cause, listed};
use std::collections::BTreeMap;

const ADVICE: &str = "set advertised.listeners on each node to an address at which clients reach that node";

/// The nodes that advertise each address.
type Advertisers<'a> = BTreeMap<&'a str, Vec<i32>>;

pub(crate) fn diagnose(facts: &Facts) -> Vec<Finding> {
    let addresses = facts.metadata.as_ref().map(|it| &it.addresses).filter(|it| !it.is_empty());
    let own = shared(addresses.into_iter().flatten().map(|(id, address)| (*id, address.as_str())));
    let mut findings: Vec<Finding> = own.iter().map(|(address, ids)| duplicate(address, ids)).collect();
    for (id, report) in &facts.reports {
        let address = addresses.and_then(|all| all.get(id)).filter(|it| !own.contains_key(it.as_str()));
        let Some((address, responder)) = address.zip(report.responder) else { continue };
        let responder = match responder {
            Responder::Node(other) => format!("node {other}"),
            Responder::OtherCluster => "another cluster".to_owned(),
        };
        let summary = format!("node {id} advertises {address}, which leads to {responder}");
        findings.push(Finding::new(cause::ADVERTISED_ADDRESS_WRONG, Error, summary).on(*id).advise(ADVICE));
    }
    let Some(survey) = &facts.survey else { return findings };
    let listeners = shared_by_listener(survey);
    let has_usable_listener = addresses.is_some() || listeners.values().any(BTreeMap::is_empty);
    for (listener, advertisers) in &listeners {
        for (address, ids) in advertisers.iter().filter(|(address, _)| !own.contains_key(*address)) {
            let finding = duplicate(address, ids);
            findings.push(match has_usable_listener {
                true => {
                    let summary = format!("{} on the listener {listener}", finding.summary);
                    Finding::new(cause::ADVERTISED_ADDRESS_LIMITED, Notice, summary)
                        .advise("its clients reach only one of them, so check advertised.listeners")
                }
                false => finding,
            });
        }
    }
    if findings.is_empty() {
        findings.extend(loopback_only(survey));
    }
    findings
}

/// The addresses that several nodes advertise.
fn shared<'a>(addresses: impl IntoIterator<Item = (i32, &'a str)>) -> Advertisers<'a> {
    let mut advertisers = Advertisers::new();
    addresses.into_iter().for_each(|(id, address)| advertisers.entry(address).or_default().push(id));
    advertisers.retain(|_, ids| ids.len() > 1);
    advertisers
}

fn shared_by_listener(survey: &Survey) -> BTreeMap<&str, Advertisers<'_>> {
    let mut listeners: BTreeMap<&str, Vec<(i32, &str)>> = BTreeMap::new();
    for member in &survey.members {
        for (listener, address) in &member.advertised {
            listeners.entry(listener.as_str()).or_default().push((member.id, address.as_str()));
        }
    }
    listeners.into_iter().map(|(listener, addresses)| (listener, shared(addresses))).collect()
}

fn duplicate(address: &str, ids: &[i32]) -> Finding {
    let summary = format!("nodes {} advertise the same address, {address}", listed(ids));
    Finding::new(cause::ADVERTISED_ADDRESS_WRONG, Error, summary).advise(ADVICE)
}

fn loopback_only(survey: &Survey) -> Option<Finding> {
    let ids: Vec<i32> = survey.members.iter().filter(|it| it.is_loopback_only).map(|it| it.id).collect();
    let subject = match ids[..] {
        [] => return None,
        [id] => format!("node {id} advertises"),
        _ => format!("nodes {} advertise", listed(&ids)),
    };
    let summary = format!("{subject} only loopback addresses, but the cluster has several hosts");
    let advice = "unless the ports are forwarded to the clients' host, correct advertised.listeners";
    survey
        .has_several_hosts
        .then(|| Finding::new(cause::ADVERTISED_ADDRESS_LIMITED, Notice, summary).advise(advice))
}
