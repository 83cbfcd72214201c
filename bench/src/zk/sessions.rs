//! Sessions per second: many clients at a time that connect, open a session, close it, and connect again.
use super::link::{Link, Readiness};
use super::load::{header, histogram};
use super::session::{connect_frame, frame};
use super::throughput::nodes_name;
use crate::figures::{Figure, P50_US, P99_US, PER_CPU_SECOND, PER_SECOND};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use jute::Request;
use std::net::{SocketAddr, TcpStream};

const CLIENTS: usize = 32;
/// The responses are short.
const INPUT_BYTES: usize = 1 << 10;
const TIMEOUT_US: u64 = 30_000_000;
/// The position of the session ID in a connect response.
const SESSION_ID: std::ops::Range<usize> = 8..16;
const CLOSE_XID: i32 = 1;

pub(super) fn workloads() -> Vec<Workload> {
    [1, 3]
        .map(|nodes| {
            let name = format!("zk/session/32clients/{}", nodes_name(nodes));
            Workload::new(name, Kind::ZooKeeper, nodes, open_and_close)
        })
        .into()
}

/// A client and the state of its session.
struct Client {
    link: Link,
    begun_us: u64,
    opened: bool,
}

impl Client {
    fn connect(address: SocketAddr, number: usize, now: u64, readiness: &Readiness) -> Result<Client> {
        let mut link = Link::with_room(TcpStream::connect(address)?, INPUT_BYTES)?;
        readiness.add(number, &link)?;
        link.output().extend_from_slice(&connect_frame(0, Bytes::from_static(&[0; 16])));
        link.flush(number, readiness)?;
        Ok(Client { link, begun_us: now, opened: false })
    }

    /// Reads the available data. Returns whether the session is closed.
    fn advance(&mut self, number: usize, readiness: &Readiness) -> Result<bool> {
        let (mut over, opened) = (false, &mut self.opened);
        self.link.receive(|response| {
            if *opened {
                ensure!(header(response)? == (CLOSE_XID, 0), "a session can't be closed");
                over = true;
            } else {
                let id = response.get(SESSION_ID).context("a response to a new session")?;
                ensure!(id.iter().any(|byte| *byte != 0), "a session failed");
                *opened = true;
            }
            Ok(())
        })?;
        if self.opened && !over {
            self.link.output().extend_from_slice(&frame(CLOSE_XID, &Request::CloseSession));
            self.link.flush(number, readiness)?;
        }
        Ok(over)
    }
}

fn open_and_close(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let addresses = cluster.zookeeper();
    let connect = |number: usize, now, readiness: &Readiness| {
        Client::connect(addresses[number % addresses.len()], number, now, readiness)
    };
    let mut readiness = Readiness::new()?;
    let mut latency_us = histogram()?;
    let before = cluster.usage()?.cpu;
    let begun = crate::now_us(cluster.clock());
    let mut clients = (0..CLIENTS)
        .map(|number| connect(number, begun, &readiness).map(Some))
        .collect::<Result<Vec<_>>>()?;
    let (mut last, mut done) = (begun, 0_u64);
    while clients.iter().any(Option::is_some) {
        let ready: Vec<usize> = readiness.wait(TIMEOUT_US)?.collect();
        if ready.is_empty() {
            bail!("timed out waiting for responses");
        }
        for number in ready {
            let Some(client) = &mut clients[number] else { continue };
            if !client.advance(number, &readiness)? {
                continue;
            }
            let now = crate::now_us(cluster.clock());
            latency_us.saturating_record(now - client.begun_us);
            (last, done) = (now, done + 1);
            if let Some(client) = clients[number].take() {
                client.link.cut()?;
            }
            if now - begun < plan.seconds.as_micros() as u64 {
                clients[number] = Some(connect(number, now, &readiness)?);
            }
        }
    }
    let spent = cluster.usage()?.cpu - before;
    Ok(vec![
        Figure::higher(PER_SECOND, done as f64 * 1e6 / (last - begun).max(1) as f64),
        Figure::higher(PER_CPU_SECOND, done as f64 / spent.as_secs_f64().max(1e-2)),
        Figure::lower(P50_US, latency_us.value_at_quantile(0.5) as f64),
        Figure::lower(P99_US, latency_us.value_at_quantile(0.99) as f64),
    ])
}
