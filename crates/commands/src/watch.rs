//! `watch`: prints a znode, then what happens to it and to those below it.
//!
//! Invariant: if changes may have been missed because the connection was lost, that is reported.
use crate::failure::Failure;
use crate::output::{Output, note, put_bytes};
use crate::subcommand::until_interrupted;
use crate::target::Context;
use crate::znodes::parse_path;
use client::zookeeper::{Ensemble, ZooKeeper};
use client::{Access, Error, ZooKeeperLogin};
use jute::EventType;
use jute::history::EntryKind;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// The pause between two tries to connect again.
const PAUSE: Duration = Duration::from_millis(200);

/// The arguments of `watch`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Watch {
    /// The znode; it need not exist yet
    #[arg(value_parser = parse_path)]
    path: String,
    /// Exits after this many changes
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: Option<u64>,
}

/// Why a session has stopped watching.
enum Stop {
    Lost(Error),
    Failed(Failure),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        if error.is_retriable() { Stop::Lost(error) } else { Stop::Failed(error.into()) }
    }
}

impl Watch {
    pub(crate) async fn run(mut self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (ensemble, access) = context.entry()?;
        // Use a separate session, so that closing it removes the watch.
        let mut session = ZooKeeper::connect(&ensemble, &access).await?;
        let watching = async {
            loop {
                match self.follow(&mut session, out).await {
                    Ok(()) => return Ok(()),
                    Err(Stop::Failed(failure)) => return Err(failure),
                    Err(Stop::Lost(error)) => {
                        note(&format!("{error}; changes are missed until the connection is restored"))
                    }
                }
                session = connect_again(&ensemble, &access).await?;
            }
        };
        let done = until_interrupted(watching).await.unwrap_or(Ok(()));
        session.close().await;
        done
    }

    async fn follow(&mut self, session: &mut ZooKeeper, out: &mut Output) -> Result<(), Stop> {
        session.watch(&self.path, true).await?;
        match session.get(&self.path).await {
            Ok((data, _)) => print("exists", &self.path, data.as_deref(), out)?,
            Err(error) if error.is_missing() => print("missing", &self.path, None, out)?,
            Err(error) => return Err(error.into()),
        }
        while self.count != Some(0) {
            let event = session.event().await?;
            let (kind, released_name) = match event.kind {
                EventType::NodeCreated => (EntryKind::Create, "created"),
                EventType::NodeDataChanged => (EntryKind::Update, "changed"),
                EventType::NodeDeleted => (EntryKind::Delete, "deleted"),
                _ => continue,
            };
            let name = if out.is_terminal && !out.is_json { kind.name() } else { released_name };
            // An event has no data, so this is the newest, if the znode is still there and may be read.
            let data = match event.kind {
                EventType::NodeDeleted => None,
                _ => match session.get(&event.path).await {
                    Err(Error::ZooKeeper { .. }) => None,
                    found => found?.0,
                },
            };
            print(name, &event.path, data.as_deref(), out)?;
            self.count = self.count.map(|count| count - 1);
        }
        Ok(())
    }
}

fn print(event: &str, path: &str, data: Option<&[u8]>, out: &mut Output) -> Result<(), Stop> {
    let printed = if out.is_json {
        let mut object = json!({"event": event, "path": path});
        put_bytes(&mut object, "data", data);
        out.json(&object)
    } else {
        let fields =
            [event.as_bytes(), path.as_bytes()].into_iter().chain(data.filter(|data| !data.is_empty()));
        out.line(&fields.collect::<Vec<_>>())
    };
    printed.and_then(|()| out.flush()).map_err(Stop::Failed)
}

async fn connect_again(ensemble: &Ensemble, access: &Access<ZooKeeperLogin>) -> Result<ZooKeeper, Error> {
    let deadline = Instant::now() + access.timeout;
    loop {
        tokio::time::sleep(PAUSE).await;
        match ZooKeeper::connect(ensemble, access).await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => {}
            ended => return ended,
        }
    }
}
