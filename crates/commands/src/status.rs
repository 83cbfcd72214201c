//! `status`: collects the facts about a cluster, and prints the findings of the health model before them.
use crate::diagnosis::{self, role};
use crate::failure::{Failure, explained};
use crate::output::{Output, counted, listed, note};
use crate::partition::{self, Health};
use crate::progress::Progress;
use crate::target::{Context, SECONDS_MAX};
use crate::{units, zookeeper_servers};
use client::kafka::{Cluster, Kafka, Levels};
use futures_util::future::{OptionFuture, join_all};
use health::{Facts, Finding, NodeState, Severity};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum response time of a healthy server.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// The most unhealthy partitions in the table. JSON has all of them.
const PARTITION_ROWS_MAX: usize = 50;
/// The same on a terminal, where more would scroll the cause off the screen.
const TERMINAL_PARTITION_ROWS_MAX: usize = 5;
/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(100);

/// The arguments of `status`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "If only --kafka or only --zk is given, only that protocol is checked.")]
pub(crate) struct Status {
    /// Waits until the cluster is healthy, for at most SECONDS (60 if omitted)
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "60")]
    #[arg(value_parser = units::seconds(0..=SECONDS_MAX))]
    wait: Option<u64>,
}

/// The result of one check.
pub(crate) struct Report {
    /// The output, without the verdict.
    pub(crate) fields: Value,
    findings: Vec<Finding>,
    /// Whether the metadata can be trusted.
    is_current: bool,
}

impl Report {
    /// One line for each finding that makes the cluster unhealthy.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.findings.iter().filter(|it| it.severity != Severity::Notice).map(Finding::to_string).collect()
    }

    fn into_json(mut self) -> Value {
        let problems = self.problems();
        // Scripts depend on the released values of `status`.
        self.fields["status"] = if problems.is_empty() { "well" } else { "unwell" }.into();
        self.fields["healthy"] = problems.is_empty().into();
        self.fields["problems"] = problems.into();
        self.fields["findings"] = json!(self.findings);
        self.fields
    }

    fn into_tables(self, is_terminal: bool) -> Value {
        let Value::Object(mut fields) = self.fields else { return self.fields };
        // The lines on stderr have the same content.
        fields.shift_remove("node_problems");
        if let Some(Value::Array(ids)) = fields.get("brokers") {
            let text = format!("{} (ID{} {})", ids.len(), if ids.len() == 1 { "" } else { "s" }, listed(ids));
            fields["brokers"] = text.into();
        }
        if let Some(Value::Array(rows)) = fields.get_mut("unhealthy_partitions") {
            let limit = if is_terminal { TERMINAL_PARTITION_ROWS_MAX } else { PARTITION_ROWS_MAX };
            if self.is_current && rows.len() > limit {
                let omitted = counted(rows.len() - limit, "more unhealthy partition");
                note(&format!("the table omits {omitted}; `zoolog status -o json` lists all"));
            }
            rows.truncate(if self.is_current { limit } else { 0 });
        }
        for table in ["nodes", "disks"] {
            let rows = fields.get_mut(table).and_then(Value::as_array_mut).into_iter().flatten();
            for row in rows.filter_map(Value::as_object_mut) {
                diagnosis::fold_states(row, is_terminal);
                // Piped tables keep their released columns.
                if !is_terminal {
                    row.shift_remove("used_percent");
                }
            }
        }
        fields.into()
    }
}

impl Status {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let begun = Instant::now();
        let mut progress = Progress::new(true);
        let (report, is_healthy) = loop {
            let report = check(context).await?;
            let is_healthy = health::is_healthy(&report.findings);
            if is_healthy || begun.elapsed().as_secs() >= self.wait.unwrap_or(0) {
                break (report, is_healthy);
            }
            progress.show(|| format!("waiting for the cluster, {} s", begun.elapsed().as_secs()));
            tokio::time::sleep(PAUSE).await;
        };
        drop(progress);
        report.findings.iter().for_each(diagnosis::print);
        let value = if out.is_json { report.into_json() } else { report.into_tables(out.is_terminal) };
        let shown = out.show(&value).and_then(|()| out.flush());
        if is_healthy { shown } else { Err(Failure::Reported(1)) }
    }
}

pub(crate) async fn check(context: &mut Context) -> Result<Report, Failure> {
    let (names_kafka, names_zookeeper) = (context.target.kafka.is_some(), context.target.zk.is_some());
    if !names_kafka && !names_zookeeper && context.target.has_address() {
        return Err(Failure::Usage("specify the cluster with --kafka or --zk".to_owned()));
    }
    let kafka = (names_kafka || !names_zookeeper).then(|| context.new_kafka(TIMEOUT)).transpose()?;
    let zookeeper = (names_zookeeper || !names_kafka).then(|| context.ensemble(TIMEOUT)).transpose()?;
    let (mut facts, mut fields) = (Facts::default(), json!({"status": null}));
    let (checked, servers) = tokio::join!(
        OptionFuture::from(kafka.as_ref().map(|kafka| check_kafka(kafka, &mut facts, &mut fields))),
        OptionFuture::from(
            zookeeper.as_ref().map(|(it, access)| zookeeper_servers::check(&it.servers, access))
        ),
    );
    facts.errors.extend(checked.and_then(Result::err).as_ref().map(explained));
    if let Some(servers) = servers {
        zookeeper_servers::add(servers, &mut facts, &mut fields);
    }
    let problems = facts.reports.iter().flat_map(|(node, report)| {
        report.problems.iter().map(
            move |it| json!({"node": node, "kind": it.kind, "subject": it.subject, "message": it.message}),
        )
    });
    fields["node_problems"] = problems.collect();
    let findings = facts.diagnose();
    fields["status"] = if health::is_healthy(&findings) { "healthy" } else { "unhealthy" }.into();
    Ok(Report { fields, findings, is_current: facts.is_current() })
}

pub(crate) async fn check_kafka(
    kafka: &Kafka,
    facts: &mut Facts,
    fields: &mut Value,
) -> Result<(), client::Error> {
    facts.survey = kafka.survey().await?;
    if let Some(survey) = facts.survey.as_ref().filter(|survey| survey.readiness.lacks_broker) {
        if !survey.problems.is_empty() {
            facts.reports.entry(survey.node).or_default().problems.clone_from(&survey.problems);
        }
        fields["nodes"] = node_rows(facts, &[], None);
        return Ok(());
    }
    let mut cluster = kafka.cluster().await?;
    kafka.find_new_replicas(&mut cluster).await;
    let mut metadata = cluster.health_facts(|_| 0);
    // The survey also counts topics that this client may not see.
    let under_min_isr = facts.survey.as_ref().map_or(0, |survey| survey.under_min_isr);
    metadata.partitions.under_min_isr = under_min_isr.min(metadata.partitions.under_replicated.len());
    let (offline, short) = (metadata.partitions.offline.len(), metadata.partitions.under_replicated.len());
    let mut registered = metadata.brokers.clone();
    facts.metadata = Some(metadata);
    // A registration outlives its process, and without a quorum it never expires.
    registered.retain(|id| facts.state_of(*id) != Some(NodeState::Down));
    cluster.brokers.retain(|broker| !facts.is_unavailable(broker.id));
    let reports = cluster.brokers.iter().map(async |it| (it.id, kafka.verified_report(&cluster, it).await));
    let (reports, levels) = tokio::join!(join_all(reports), kafka.levels(&cluster));
    facts.reports.extend(reports);
    if facts.survey.is_none() {
        let configured = levels.as_ref().map_or(&[][..], |levels| &levels.configured_voters);
        match kafka.quorum().await {
            Ok(quorum) => facts.survey = quorum.map(|quorum| quorum.survey(configured)),
            // `status` needs no permission on the cluster; without one it shows less.
            Err(error) if error.is_cluster_authorization_error() => {}
            Err(error) => facts.errors.push(format!("the quorum cannot be described: {}", explained(&error))),
        }
    }
    fields["cluster"] = json!(cluster.id);
    fields["brokers"] = cluster.brokers.iter().map(|broker| broker.id).collect();
    fields["topics"] = cluster.topics.len().into();
    fields["partitions"] = cluster.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().into();
    fields["offline"] = offline.into();
    fields["under_replicated"] = short.into();
    fields["cluster_level"] = json!(levels.as_ref().map(|levels| levels.level));
    fields["nodes"] = node_rows(facts, &registered, levels.as_ref());
    add_storage(facts, fields);
    fields["unhealthy_partitions"] = unhealthy_partitions(&cluster);
    Ok(())
}

fn node_rows(facts: &Facts, registered: &[i32], levels: Option<&Levels>) -> Value {
    let members = levels.map_or(&[][..], |levels| &levels.nodes);
    let mut ids = facts.node_ids();
    ids.extend(members.iter().map(|member| member.id));
    let rows = ids.into_iter().map(|id| {
        let member = members.iter().find(|member| member.id == id);
        json!({
            "node": id,
            "role": facts.survey.as_ref().and_then(|survey| role(survey, id)),
            "registered": registered.contains(&id),
            "version": member.map(|member| &member.version),
            "level": member.map(|member| member.level),
            "state": facts.state_of(id),
            "desired_state": facts.desired_state_of(id),
        })
    });
    rows.collect()
}

fn add_storage(facts: &Facts, fields: &mut Value) {
    let ages = || facts.reports.values().filter(|it| it.has_backups).map(|it| it.backup_age_ms);
    if ages().next().is_some() {
        // Each broker backs up a part of the cluster, so the oldest part counts.
        fields["backup_age_seconds"] =
            json!(ages().try_fold(0, |oldest: u64, ms| Some(oldest.max(ms? / 1000))));
    }
    let disks =
        facts.reports.iter().flat_map(|(node, report)| report.disks.iter().map(move |disk| (node, disk)));
    let rows = disks.map(|(node, disk)| {
        json!({
            "node": node,
            "directory": disk.path,
            "size_bytes": disk.size_bytes,
            "free_bytes": disk.free_bytes,
            "used_percent": disk.used_percent(),
            "full": disk.is_full,
        })
    });
    fields["disks"] = rows.collect();
}

fn unhealthy_partitions(cluster: &Cluster) -> Value {
    let all =
        cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&*topic.name, it)));
    let mut unhealthy: Vec<_> = all.filter(|(_, it)| Health::UNHEALTHY.matches(it)).collect();
    unhealthy.sort_by_key(|(topic, it)| (it.leader >= 0, topic.starts_with("__")));
    unhealthy.iter().map(|(topic, it)| partition::row(topic, it)).collect()
}
