//! `schema`: manages the subjects of a schema registry.
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use crate::terminal::Confirmation;
use client::registry::{Registry, RegistryError, escape};
use futures_util::{StreamExt as _, stream};
use schemas::limits::SCHEMA_BYTES_MAX;
use schemas::{Compatibility, Definition, Format, Reference};
use serde_json::{Value, json};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The number of concurrent requests of `list`.
const REQUESTS_MAX: usize = 8;

/// The arguments of `schema`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Schemas {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the subjects, or the versions of one subject
    #[command(alias = "ls")]
    List {
        /// The subject
        subject: Option<String>,
    },
    /// Prints a schema
    #[command(aliases = ["get", "describe"])]
    Show {
        /// SUBJECT for its latest version, or SUBJECT@VERSION
        #[arg(required_unless_present = "id", conflicts_with = "id")]
        subject: Option<Selector>,
        /// The schema with this ID
        #[arg(long)]
        id: Option<i32>,
    },
    /// Registers a schema
    #[command(aliases = ["create", "register"])]
    Add(Submission),
    /// Checks whether a schema is compatible with a subject; exits with 1 if not
    Check(Submission),
    /// Shows or sets the compatibility level
    Compatibility {
        /// The subject [default: the global level]
        subject: Option<String>,
        /// BACKWARD, FORWARD or FULL, optionally with _TRANSITIVE, or NONE
        #[arg(long, value_name = "LEVEL")]
        set: Option<Compatibility>,
    },
    /// Soft-deletes a subject or a version; its records stay readable
    #[command(alias = "rm")]
    Delete {
        /// SUBJECT for all versions, or SUBJECT@VERSION
        subject: Selector,
        /// Deletes permanently; records that use the schemas can become unreadable
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// `SUBJECT` or `SUBJECT@VERSION`.
#[derive(Clone, Debug)]
pub(crate) struct Selector {
    pub(crate) subject: String,
    pub(crate) version: Option<i32>,
}

impl From<&str> for Selector {
    fn from(text: &str) -> Selector {
        match text.rsplit_once('@').map(|(subject, version)| (subject, version.parse())) {
            Some((subject, Ok(version @ 0..))) => {
                Selector { subject: subject.to_owned(), version: Some(version) }
            }
            _ => Selector { subject: text.to_owned(), version: None },
        }
    }
}

#[derive(Clone, Debug, clap::Args)]
struct Submission {
    /// The subject, usually TOPIC-value or TOPIC-key
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    subject: String,
    /// The schema file, or - for stdin
    file: PathBuf,
    /// avro, protobuf or json [default: by the extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<Format>,
    /// A registered schema that this one uses, by its type name, import path or $ref
    #[arg(long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = parse_reference)]
    references: Vec<Reference>,
    /// Ignores differences in order when comparing with registered schemas
    #[arg(long)]
    normalize: bool,
}

fn parse_reference(text: &str) -> Result<Reference, &'static str> {
    let (name, target) = text.split_once('=').ok_or("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let Selector { subject, version } = target.into();
    Ok(Reference { name: name.to_owned(), subject, version: version.unwrap_or(-1) })
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        match error {
            RegistryError::Rejected { status: 401, .. } => {
                Failure::Failed(format!("{error} Set basic.auth.user.info in the --command-config file."))
            }
            _ if error.is_missing() => Failure::Missing(error.to_string()),
            _ => Failure::Failed(error.to_string()),
        }
    }
}

/// The format that a file's extension implies.
pub(crate) fn format_of(file: &Path) -> Option<Format> {
    match file.extension()?.to_str()? {
        "avsc" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        "json" => Some(Format::Json),
        _ => None,
    }
}

impl Submission {
    fn read(&self) -> Result<Definition, Failure> {
        let format = self.kind.or(format_of(&self.file));
        let format =
            format.ok_or_else(|| Failure::Usage("specify --type avro, protobuf or json".to_owned()))?;
        let unreadable =
            |error| Failure::Usage(format!("the file {} cannot be read: {error}", self.file.display()));
        let input: Box<dyn Read> = if self.file.as_os_str() == "-" {
            Box::new(io::stdin())
        } else {
            Box::new(std::fs::File::open(&self.file).map_err(unreadable)?)
        };
        let text = io::read_to_string(input.take(SCHEMA_BYTES_MAX as u64 + 1)).map_err(unreadable)?;
        if text.len() > SCHEMA_BYTES_MAX {
            return Err(Failure::Failed(format!("the schema exceeds {SCHEMA_BYTES_MAX} bytes")));
        }
        Ok(Definition {
            format,
            references: self.references.clone(),
            text: text.trim_start_matches('\u{feff}').into(),
        })
    }

    async fn add(&self, registry: &Registry, out: &mut Output) -> Result<(), Failure> {
        client::names::check("subject", &self.subject).map_err(Failure::Usage)?;
        let (Submission { subject, normalize, .. }, body) = (self, json!(self.read()?));
        let path = |suffix| format!("/subjects/{}{suffix}?normalize={normalize}", escape(subject));
        let mut response: Value = registry.request("POST", &path("/versions"), Some(&body)).await?;
        // Older registries return only the ID.
        if response["version"].is_null() {
            response = registry.request("POST", &path(""), Some(&body)).await?;
        }
        let (id, version) = (&response["id"], &response["version"]);
        out.done(
            &format!("Version {version} of {subject} has ID {id}."),
            &json!({"subject": subject, "version": version, "id": id}),
        )
    }

    async fn check(&self, registry: &Registry, out: &mut Output) -> Result<(), Failure> {
        let path = format!(
            "/compatibility/subjects/{}/versions?verbose=true&normalize={}",
            escape(&self.subject),
            self.normalize
        );
        let response: Value = registry.request("POST", &path, Some(&json!(self.read()?))).await?;
        let is_compatible = response["is_compatible"] == true;
        let verdict = if is_compatible { "compatible" } else { "incompatible" };
        out.done(&format!("The schema is {verdict} with {}.", self.subject), &response)?;
        for message in response["messages"].as_array().filter(|_| !out.is_json).into_iter().flatten() {
            out.done(message.as_str().unwrap_or_default(), message)?;
        }
        if is_compatible { Ok(()) } else { Err(Failure::Reported(1)) }
    }
}

impl Schemas {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let registry = &context.registry()?;
        match self.action {
            Action::List { subject } => out.show(&list(registry, subject).await?),
            Action::Show { subject, id } => {
                let found = match subject {
                    Some(it) => json!(registry.version(&it.subject, it.version).await?),
                    None => {
                        registry.request("GET", &format!("/schemas/ids/{}", id.unwrap_or(0)), None).await?
                    }
                };
                if out.is_json {
                    out.json(&found)
                } else {
                    out.line(&[found["schema"].as_str().unwrap_or_default().trim_end().as_bytes()])
                }
            }
            Action::Add(submission) => submission.add(registry, out).await,
            Action::Check(submission) => submission.check(registry, out).await,
            Action::Compatibility { subject, set } => {
                let path = subject
                    .as_deref()
                    .map_or_else(|| "/config".to_owned(), |it| format!("/config/{}", escape(it)));
                if let Some(level) = set {
                    client::names::check("subject", subject.as_deref().unwrap_or_default())
                        .map_err(Failure::Usage)?;
                    registry
                        .request::<Value>("PUT", &path, Some(&json!({"compatibility": level.name()})))
                        .await?;
                }
                let config: Value =
                    registry.request("GET", &format!("{path}?defaultToGlobal=true"), None).await?;
                let level = &config["compatibilityLevel"];
                out.done(
                    level.as_str().unwrap_or_default(),
                    &json!({"subject": subject, "compatibility": level}),
                )
            }
            Action::Delete { subject, permanent, confirmation } => {
                delete(registry, subject, permanent, confirmation, out).await
            }
        }
    }
}

async fn list(registry: &Registry, subject: Option<String>) -> Result<Value, Failure> {
    let wanted: Vec<_> = match subject {
        Some(subject) => {
            let versions: Vec<i32> =
                registry.request("GET", &format!("/subjects/{}/versions", escape(&subject)), None).await?;
            versions.into_iter().map(|it| (subject.clone(), Some(it))).collect()
        }
        None => registry
            .request::<Vec<String>>("GET", "/subjects", None)
            .await?
            .into_iter()
            .map(|it| (it, None))
            .collect(),
    };
    let mut versions = stream::iter(&wanted)
        .map(|(subject, version)| registry.version(subject, *version))
        .buffered(REQUESTS_MAX);
    let mut rows = Vec::new();
    while let Some(found) = versions.next().await {
        match found {
            Ok(it) => rows.push(json!({"subject": it.subject, "version": it.version, "id": it.id, "type": it.definition.format})),
            Err(error) if error.is_missing() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(rows.into())
}

async fn delete(
    registry: &Registry,
    Selector { subject, version }: Selector,
    permanent: bool,
    confirmation: Confirmation,
    out: &mut Output,
) -> Result<(), Failure> {
    let (what, path) = match version {
        Some(version) => (
            format!("version {version} of {subject}"),
            format!("/subjects/{}/versions/{version}", escape(&subject)),
        ),
        None => (format!("the subject {subject}"), format!("/subjects/{}", escape(&subject))),
    };
    let what = what + if permanent { " permanently" } else { "" };
    confirmation.to(&format!("delete {what}"))?;
    let mut deleted = registry.request::<Value>("DELETE", &path, None).await;
    if permanent && deleted.as_ref().err().is_none_or(RegistryError::is_missing) {
        deleted = registry.request("DELETE", &format!("{path}?permanent=true"), None).await;
    }
    let versions = deleted.map(|it| if it.is_array() { it } else { json!([it]) })?;
    out.done(
        &format!("Deleted {what}."),
        &json!({"subject": subject, "versions": versions, "permanent": permanent}),
    )
}
