//! `config`: the settings of running nodes, and files before a node is started with them.
use crate::failure::Failure;
use crate::output::{Output, note};
use crate::target::Context;
use client::kafka::{Kafka, Resource, Setting, Source};
use serde_json::{Value, json};
use std::path::PathBuf;

/// The arguments of `config`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Configs {
    #[command(subcommand)]
    deed: Deed,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Deed {
    /// Shows a node's settings and their sources
    Show {
        /// Only keys that contain this text, including those at their defaults
        part: Option<String>,
        /// The node ID [default: the lowest]
        #[arg(long, value_name = "NUMBER")]
        node: Option<i32>,
        /// Includes keys that have their default value
        #[arg(short, long)]
        all: bool,
    },
    /// Changes dynamic settings without a restart
    Set {
        #[command(flatten)]
        changes: Changes,
        /// Applies only to this node [default: cluster-wide]
        #[arg(long, value_name = "NUMBER")]
        node: Option<i32>,
    },
    /// Validates configuration files without starting a node
    Check(Check),
}

/// Keys to be set, and keys to be taken back.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Changes {
    /// The settings to change
    #[arg(value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, String)>,
    /// Resets a key to its default
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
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

/// What a node would say of its configuration.
#[derive(Clone, Debug, Default)]
pub struct ConfigReport {
    /// Why it would not start.
    pub errors: Vec<String>,
    /// What it would warn of.
    pub warnings: Vec<String>,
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
        let set = self.settings.into_iter().map(|(key, value)| (key, Some(value)));
        set.chain(self.unset.into_iter().map(|key| (key, None))).collect()
    }
}

impl Configs {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        match self.deed {
            Deed::Show { part, node, all } => out.show(&shown(&context.kafka()?, part, node, all).await?),
            Deed::Set { changes, node } => {
                let (changes, of) = (changes.list(), node.map_or(Resource::Cluster, Resource::Broker));
                if changes.is_empty() {
                    return Err(Failure::Usage("specify a change: KEY=VALUE or --unset".to_owned()));
                }
                context.kafka()?.change_settings(of, &changes).await?;
                out.done(&format!("Changed the settings of {of}."), &json!({"node": node, "changed": true}))
            }
            Deed::Check(check) => {
                let ConfigReport { errors, warnings } = (context.program.check)(&check);
                if out.is_json {
                    out.json(&json!({"errors": errors, "warnings": warnings}))?;
                } else {
                    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
                    errors.iter().for_each(|error| note(error));
                    if errors.is_empty() {
                        out.line(&[b"The configuration is valid."])?;
                    }
                }
                if errors.is_empty() { Ok(()) } else { Err(Failure::Told(1)) }
            }
        }
    }
}

async fn shown(kafka: &Kafka, part: Option<String>, node: Option<i32>, all: bool) -> Result<Value, Failure> {
    let lowest = kafka.cluster_with(&[]).await?.brokers.first().map(|broker| broker.id);
    let node =
        node.or(lowest).ok_or_else(|| Failure::Failed("the cluster reports no running node".to_owned()))?;
    let mut settings = kafka.settings(Resource::Broker(node)).await?;
    match part {
        None => settings.retain(|setting| all || setting.source != Source::Default),
        Some(part) => {
            settings.retain(|setting| setting.key.contains(&part));
            if settings.is_empty() {
                return Err(Failure::Missing(format!("node {node} has no key that contains {part}")));
            }
        }
    }
    Ok(settings.iter().map(row).collect())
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
