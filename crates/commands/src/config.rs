//! `config`: shows and changes the settings of running nodes, and checks configuration files.
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, note};
use crate::target::Context;
use crate::{setting_effects, units, zookeeper_settings};
use client::kafka::{Resource, Setting, Source};
use serde_json::{Value, json};
use std::path::PathBuf;

/// The arguments of `config`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Configs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Shows a node's settings and their sources
    #[command(aliases = ["get", "list", "describe"])]
    Show {
        /// Only keys that contain this text, including those at their defaults
        part: Option<String>,
        #[command(flatten)]
        scope: Scope,
        /// Includes keys that have their default value
        #[arg(short, long)]
        all: bool,
    },
    /// Changes dynamic settings without a restart
    Set {
        #[command(flatten)]
        changes: Changes,
        #[command(flatten)]
        scope: Scope,
    },
    /// Validates configuration files without starting a node. With --kafka, also names the topics that one failure can destroy
    Check(Check),
}

#[derive(Clone, Debug, clap::Args)]
struct Scope {
    /// The node ID [default: the lowest for show, all nodes for set]
    #[arg(long, value_name = "NUMBER")]
    node: Option<i32>,
    /// The log levels of that node instead of its settings
    #[arg(long, requires = "node")]
    loggers: bool,
    /// The settings of a group instead of a node
    #[arg(long, conflicts_with = "node")]
    group: Option<String>,
}

impl Scope {
    fn resource(&self) -> Resource<'_> {
        match (&self.group, self.node) {
            (Some(group), _) => Resource::Group(group),
            (_, Some(id)) if self.loggers => Resource::Loggers(id),
            (_, node) => node.map_or(Resource::Cluster, Resource::Broker),
        }
    }
}

/// Keys to be set, and keys to be taken back.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Changes {
    /// The settings to change; sizes and durations can have units, as in 7d or 1GiB
    #[arg(value_name = "KEY=VALUE", value_parser = units::parse_setting)]
    settings: Vec<(String, String)>,
    /// The same as a KEY=VALUE argument
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::parse_setting)]
    config: Vec<(String, String)>,
    /// Resets a key to its default
    #[arg(long, alias = "delete-config", value_name = "KEY", value_delimiter = ',')]
    unset: Vec<String>,
    /// Stores settings even if their keys are unknown
    #[arg(long)]
    pub(crate) force: bool,
}

/// A node's configuration, as `serve` is given it.
#[derive(Clone, Debug, clap::Args)]
pub struct Check {
    /// A zoo.cfg, a server.properties, or both
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Sets a key, overriding the files
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub overrides: Vec<(String, String)>,
}

/// The result of checking a node's configuration.
#[derive(Clone, Debug, Default)]
pub struct ConfigReport {
    /// The errors that would prevent startup.
    pub errors: Vec<String>,
    /// The warnings.
    pub warnings: Vec<String>,
    /// The ports that are local or disabled by default, with the keys that open them.
    pub notes: Vec<String>,
}

/// Splits at the first `=`. An empty value is kept.
///
/// # Errors
/// There is no `=`, or no key in front of it.
pub fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err("expected key=value".to_owned()),
    }
}

impl Changes {
    pub(crate) fn list(self) -> Vec<(String, Option<String>)> {
        let set = self.settings.into_iter().chain(self.config).map(|(key, value)| (key, Some(value)));
        set.chain(self.unset.into_iter().map(|key| (key, None))).collect()
    }
}

impl Configs {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        match self.action {
            Action::Show { part, scope, all } => out.show(&shown(context, part, &scope, all).await?),
            Action::Set { changes, scope } => {
                let (is_forced, changes, of) = (changes.force, changes.list(), scope.resource());
                if changes.is_empty() {
                    return Err(Failure::Usage("specify a change: KEY=VALUE or --unset".to_owned()));
                }
                let is_changed = setting_effects::apply(&context.kafka()?, of, &changes, is_forced).await?;
                let sentence = if is_changed {
                    format!("Changed the settings of {of}.")
                } else {
                    "Nothing was changed.".to_owned()
                };
                out.done(&sentence, &json!({"node": scope.node, "changed": is_changed}))
            }
            Action::Check(check) => {
                let ConfigReport { errors, mut warnings, notes } = (context.program.check)(&check);
                if context.target.kafka.is_some() {
                    warnings.extend(topics_at_risk(context).await);
                }
                if out.is_json {
                    out.json(&json!({"errors": errors, "warnings": warnings, "notes": notes}))?;
                } else {
                    notes.iter().for_each(|line| note(line));
                    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
                    errors.iter().for_each(|error| note(error));
                    if errors.is_empty() {
                        out.line(&[b"The configuration is valid."])?;
                    }
                }
                if errors.is_empty() { Ok(()) } else { Err(Failure::Reported(1)) }
            }
        }
    }
}

/// Warnings about the topics of the running cluster, which the files do not show.
async fn topics_at_risk(context: &mut Context) -> Vec<String> {
    let survey = match context.new_kafka(crate::status::TIMEOUT) {
        Ok(kafka) => kafka.survey().await.map_err(Failure::from),
        Err(failure) => Err(failure),
    };
    match survey {
        Ok(survey) => {
            survey.iter().flat_map(|it| it.durability.findings()).map(|it| it.to_string()).collect()
        }
        Err(failure) => vec![format!("the topics are not checked: {}", failure.reason())],
    }
}

async fn shown(
    context: &mut Context,
    part: Option<String>,
    scope: &Scope,
    all: bool,
) -> Result<Value, Failure> {
    let (text, all) = (part.as_deref().unwrap_or_default().to_lowercase(), all || part.is_some());
    let has_zookeeper = all && scope.group.is_none() && !scope.loggers && zookeeper_settings::has_key(&text);
    let (mut of, mut rows) = (scope.resource(), Vec::new());
    // A ZooKeeper key needs no broker.
    if !has_zookeeper || settings::broker_configs().iter().any(|def| def.name.contains(&text)) {
        let kafka = diagnosis::client(context, true).await?;
        if of == Resource::Cluster {
            let lowest =
                kafka.cluster_with(&[]).await?.brokers.first().map(|broker| Resource::Broker(broker.id));
            of = lowest.ok_or_else(|| Failure::Failed("the cluster reports no running node".to_owned()))?;
        }
        let mut settings = kafka.settings(of).await?;
        settings.retain(|it| (all || it.source != Source::Default) && it.key.to_lowercase().contains(&text));
        rows.extend(settings.iter().map(row));
        rows.iter_mut().filter(|row| row["source"] == "topic").for_each(|row| row["source"] = "group".into());
    }
    if has_zookeeper {
        let node = if let Resource::Broker(id) = of { Some(id) } else { None };
        rows.extend(zookeeper_settings::rows(context, node, &text).await);
    }
    match part.filter(|_| rows.is_empty()) {
        None => Ok(rows.into()),
        Some(part) if has_zookeeper => Err(Failure::Missing(format!(
            "no node reports {part}; ZooKeeper settings are those of the command conf, which needs --admin, or --zk and an entry in 4lw.commands.whitelist"
        ))),
        Some(part) => Err(Failure::Missing(format!("{of} has no key that contains {part}"))),
    }
}

pub(crate) fn row(setting: &Setting) -> Value {
    let source = match setting.source {
        Source::Topic => "topic",
        Source::Broker => "node",
        Source::Cluster => "cluster",
        Source::File => "file",
        Source::Default => "default",
    };
    let is_hidden = setting.is_secret && setting.source != Source::Default;
    json!({"key": setting.key, "source": source, "value": if is_hidden { Some("(secret)") } else { setting.value.as_deref() }})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_split_at_the_first_equals_sign() {
        let parse = |text: &str| parse_setting(text).ok();
        let pair = |key: &str, value: &str| Some((key.to_owned(), value.to_owned()));
        assert_eq!(parse("superDigest=super:x="), pair("superDigest", "super:x="));
        assert_eq!(parse(" a = b "), pair("a", "b"));
        assert_eq!(parse("secureClientPort="), pair("secureClientPort", ""));
        assert_eq!((parse("a"), parse("=b")), (None, None));
    }
}
