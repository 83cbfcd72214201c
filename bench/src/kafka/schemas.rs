//! The schema registry with 100,000 versions: the time from a restart to the first lookup, and the rate of lookups by ID.
use super::topic::Topic;
use super::write::Write;
use crate::figures::{Figure, PER_CPU_SECOND, PER_SECOND, RSS_MIB, TOOK_MS};
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Result, ensure};
use log::BatchBuilder;
use serde_json::json;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

const VERSIONS: usize = 100_000;
const VERSIONS_PER_SUBJECT: usize = 10;
const FIELDS: usize = 15;
/// Each has one request in flight.
const CONNECTIONS: usize = 32;

/// One turn on a new single node.
pub(super) fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    fill(cluster)?;
    cluster.terminate(0)?;
    let begun = crate::now_us(cluster.clock());
    cluster.restart(0)?;
    let ((), load_ms) = cluster.until(begun, |cluster| look_up(&mut [connect(cluster)?], VERSIONS - 1))?;
    let mut connections = (0..CONNECTIONS).map(|_| connect(cluster)).collect::<Result<Vec<_>>>()?;
    let (before, begun, mut count) = (cluster.usage()?, crate::now_us(cluster.clock()), 0);
    while crate::now_us(cluster.clock()) - begun < plan.seconds.as_micros() as u64 {
        look_up(&mut connections, count)?;
        count += CONNECTIONS;
    }
    let after = cluster.usage()?;
    Ok(vec![
        Figure::higher(PER_CPU_SECOND, count as f64 / (after.cpu - before.cpu).as_secs_f64()),
        Figure::higher(PER_SECOND, count as f64 / plan.seconds.as_secs_f64()),
        Figure::lower(TOOK_MS, load_ms),
        Figure::lower(RSS_MIB, (after.rss >> 20) as f64),
    ])
}

/// Writes one batch per version, as a registry does.
fn fill(cluster: &Cluster) -> Result<()> {
    let mut write = Write::to(cluster, &Topic::create(cluster, "_schemas", 1)?)?;
    let mut leader = write.find_leader(cluster, 0)?;
    let fields =
        json!(Vec::from_iter((0..FIELDS).map(|it| json!({"name": format!("field{it}"), "type": "string"}))))
            .to_string();
    for index in 0..VERSIONS {
        let (subject, version) =
            (format!("topic{}-value", index / VERSIONS_PER_SUBJECT), index % VERSIONS_PER_SUBJECT + 1);
        let schema = format!(r#"{{"type":"record","name":"R{index}_","fields":{fields}}}"#);
        let key =
            json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}).to_string();
        let value =
            json!({"subject": subject, "version": version, "id": index + 1, "schema": schema}).to_string();
        let mut batch = BatchBuilder::new(0);
        batch.append(
            base::Clock::wall_ms(cluster.clock()),
            Some(key.as_bytes()),
            Some(value.as_bytes()),
            &[],
        )?;
        write.records = batch.build()?.to_bytes();
        write.send(&mut leader)?;
    }
    Ok(())
}

fn connect(cluster: &Cluster) -> Result<BufReader<TcpStream>> {
    let socket = TcpStream::connect(cluster.schema_registry(0))?;
    socket.set_nodelay(true)?;
    Ok(BufReader::new(socket))
}

/// Looks up consecutive IDs, one on each connection.
fn look_up(connections: &mut [BufReader<TcpStream>], first: usize) -> Result<()> {
    for (index, connection) in (first..).zip(&mut *connections) {
        let request =
            format!("GET /schemas/ids/{} HTTP/1.1\r\nHost: localhost\r\n\r\n", index % VERSIONS + 1);
        connection.get_mut().write_all(request.as_bytes())?;
    }
    for (index, connection) in (first..).zip(connections) {
        let (mut line, mut length) = (String::new(), 0);
        while connection.read_line(&mut line)? > "\r\n".len() {
            length = line.strip_prefix("content-length:").map_or(Ok(length), |it| it.trim().parse())?;
            line.clear();
        }
        connection.take(length).read_to_string(&mut line)?;
        ensure!(line.contains(&format!("R{}_", index % VERSIONS)), "unexpected response: {line}");
    }
    Ok(())
}
