//! `debug bundle`: the state of a cluster in one JSON file.
//!
//! Invariants: it requests no records, znode data or credentials, and redacts settings that may contain secrets. A part
//! that fails is recorded with its error, because a broken cluster is the usual subject.
use crate::failure::Failure;
use crate::files::NewFile;
use crate::output::{Output, warn};
use crate::target::Context;
use crate::{config, group, kafka_acl, partition, quota, snapshot, status, time, topic};
use base::{Clock as _, SystemClock};
use client::kafka::{Kafka, Resource, Setting, Source};
use client::zookeeper::four_letter_command;
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The arguments of `debug`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Diagnostics {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Writes health, metadata, settings and metrics to a JSON file, without secrets, records or znode data
    Bundle {
        /// The new file [default: zoolog-debug-TIME.json]
        file: Option<PathBuf>,
    },
}

struct Bundle(Value);

impl Bundle {
    fn add(&mut self, name: &str, part: Result<impl Into<Value>, impl Into<Failure>>) {
        match part.map_err(|error| error.into().reason()) {
            Ok(value) => self.0[name] = value.into(),
            Err(reason) => {
                warn(format!("the bundle lacks {name}: {reason}"));
                self.0["errors"][name] = reason.into();
            }
        }
    }

    async fn add_kafka(&mut self, kafka: &Kafka) {
        let cluster = match kafka.cluster().await {
            Ok(cluster) => cluster,
            Err(error) => return self.add("kafka", Err::<Value, _>(error)),
        };
        self.0["topics"] = topic::summaries(kafka, &cluster).await;
        self.add("partitions", partition::List::default().rows(kafka).await);
        self.add("groups", group::list(kafka).await);
        self.add("quotas", quota::list(kafka, &Default::default()).await);
        match kafka.on_controller(async |broker| broker.acls().await).await {
            Err(error) if error.is_security_disabled() => {}
            acls => self.add("acls", acls.map(|acls| acls.iter().map(kafka_acl::row).collect::<Value>())),
        }
        let mut responsive = None;
        for broker in &cluster.brokers {
            let client = kafka.at(broker.address.clone());
            let settings = client.settings(Resource::Broker(broker.id), false).await;
            if !settings.as_ref().is_err_and(client::Error::is_retriable) {
                responsive = Some(client);
            }
            self.add(&format!("settings/node/{}", broker.id), settings.map(redacted));
        }
        let Some(client) = responsive else { return };
        for topic in &cluster.topics {
            let settings = client.settings(Resource::Topic(&topic.name), false).await;
            let is_lost =
                matches!(settings, Err(client::Error::Lost { .. } | client::Error::Unreachable { .. }));
            self.add(&format!("settings/topic/{}", topic.name), settings.map(redacted));
            if is_lost {
                break;
            }
        }
    }
}

/// The settings that differ from their defaults. Servers hide passwords, but not the credentials in a URL.
fn redacted(settings: Vec<Setting>) -> Value {
    let rows = settings.into_iter().filter(|it| it.source != Source::Default).map(|mut setting| {
        let key = setting.key.to_ascii_lowercase();
        setting.is_secret |=
            ["password", "secret", "jaas", "credential", "access.key"].iter().any(|word| key.contains(word))
                || setting.value.as_ref().is_some_and(|it| it.contains("://") && it.contains(['@', '?']));
        config::row(&setting)
    });
    rows.collect()
}

impl Diagnostics {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (Action::Bundle { file }, now) = (self.action, time::format(SystemClock::new().wall_ms()));
        let file =
            file.unwrap_or_else(|| format!("zoolog-debug-{}.json", now.replace(['-', ':'], "")).into());
        let name = file.display().to_string();
        if file.exists() {
            return Err(Failure::Failed(format!("{name} exists; choose another name")));
        }
        let destination = NewFile::create(&file)?;
        let report = status::check(context).await?;
        let (problems, facts) = (report.problems(), report.fields);
        problems.iter().take(1).for_each(warn);
        let mut bundle = Bundle(
            json!({"time": now, "client_version": env!("CARGO_PKG_VERSION"), "errors": {}, "problems": problems, "status": facts}),
        );
        let empty = bundle.0.as_object().map(serde_json::Map::len);
        let lines = |text: String| text.lines().collect::<Value>();
        if context.target.kafka.is_some() || !context.target.has_address() {
            bundle.add_kafka(&context.new_kafka(status::TIMEOUT)?).await;
        }
        if context.target.zk.is_some() || !context.target.has_address() {
            let (ensemble, access) = context.ensemble(status::TIMEOUT)?;
            let requests: Vec<_> = ensemble
                .servers
                .iter()
                .flat_map(|it| ["srvr", "mntr", "conf"].map(|command| (it, command)))
                .collect();
            let responses = join_all(
                requests.iter().map(|(server, command)| four_letter_command(server, &access, command)),
            )
            .await;
            for ((server, command), response) in requests.iter().zip(responses) {
                bundle.add(&format!("{command}/{server}"), response.map(lines));
            }
        }
        match context.admin_servers(status::TIMEOUT) {
            Err(failure) => bundle.add("metrics", Err::<Value, _>(failure)),
            Ok(servers) => {
                for (server, response) in
                    servers.iter().zip(join_all(servers.iter().map(|it| snapshot::get(it, "/metrics"))).await)
                {
                    bundle.add(&format!("metrics/{server}"), response.map(lines));
                }
            }
        }
        if bundle.0.as_object().map(serde_json::Map::len) == empty {
            return Err(Failure::Failed("no node responded, so no bundle was written".to_owned()));
        }
        destination.commit(format!("{:#}\n", bundle.0).as_bytes())?;
        out.done(&format!("Wrote {name}."), &json!({"file": name, "errors": bundle.0["errors"]}))
    }
}
