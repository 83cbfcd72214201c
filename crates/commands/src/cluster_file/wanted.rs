//! Validates a file without a cluster, and reads the passwords and files that it names.
use super::Mistake;
use super::syntax::{self, Entries, File};
use crate::kafka_acl::{Pattern, Selection, parse_operation, parse_principal};
use crate::{acl, quota, units};
use base64::Engine as _;
use bytes::Bytes;
use clap::ValueEnum as _;
use client::kafka::{QuotaEntity, Record};
use jute::Acl;
use regex::Regex;
use schemas::{Compatibility, Definition, Format, Reference, Schema};
use security::Secret;
use security::authorizer::AclBinding;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;

/// The start of a statement, with its comments, its kind and its name.
static CREATE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r#"(?i-u)^(?u:\s|--.*\n)*CREATE\s+(?:OR\s+REPLACE\s+)?((?:STREAM|TABLE|VIEW)\s+(?:"([\w.-]+)"|(\w+)))"#,
    )
    .expect("a valid expression")
});

/// The sections that the file has. Each entry comes with its line.
#[derive(Default)]
pub(super) struct Wanted {
    pub(super) topics: Option<Section<String, Topic>>,
    pub(super) subjects: Option<Section<String, Subject>>,
    pub(super) users: Option<Section<String, Password>>,
    pub(super) acls: Option<BTreeMap<AclBinding, u64>>,
    pub(super) quotas: Option<Section<QuotaEntity, BTreeMap<String, f64>>>,
    pub(super) znodes: Option<Section<String, Znode>>,
    pub(super) sql: Option<Section<String, Statement>>,
}

pub(super) type Section<K, T> = BTreeMap<K, (u64, T)>;
/// A password, or the name of its variable if that is not set.
pub(super) type Password = Result<Secret, String>;

pub(super) struct Topic {
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) settings: BTreeMap<String, String>,
    /// Keys and values are not encoded with their schemas yet.
    pub(super) records: Vec<(u64, Record)>,
}

pub(super) struct Subject {
    pub(super) compatibility: Option<Compatibility>,
    pub(super) versions: Vec<(u64, Definition)>,
}

/// A part that is `None` is left as it is.
pub(super) struct Znode {
    pub(super) data: Option<Bytes>,
    pub(super) acl: Option<Vec<Acl>>,
}

/// A `CREATE STREAM`, `CREATE TABLE` or `CREATE VIEW` statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Statement {
    /// The text after `CREATE` or `CREATE OR REPLACE`.
    pub(super) rest: String,
    /// Its position in the file, or the zxid that created it. A statement can depend on earlier ones.
    pub(super) order: i64,
}

impl Statement {
    /// The statement with the name that it creates.
    pub(super) fn parse(text: &str, order: i64) -> Option<(String, Statement)> {
        let parts = CREATE.captures(text)?;
        let rest = text[parts.get(1)?.start()..].trim_end_matches(|it: char| it == ';' || it.is_whitespace());
        Some((parts.get(2).or(parts.get(3))?.as_str().to_owned(), Statement { rest: rest.to_owned(), order }))
    }
}

/// Whether the cluster or a job owns a topic, so that the file does not.
pub(super) fn is_internal(topic: &str) -> bool {
    const NAMES: [&str; 6] = [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
        "__local_group_state",
        "__znodes",
        "_schemas",
    ];
    NAMES.contains(&topic) || topic.starts_with("_sql-")
}

/// Collects the valid entries of the sections, and the errors of the others.
struct Validator<'a> {
    /// The base of relative paths.
    directory: &'a Path,
    mistakes: Vec<Mistake>,
}

pub(super) fn validate(file: File, directory: &Path) -> Result<Wanted, Vec<Mistake>> {
    let mut it = Validator { directory, mistakes: Vec::new() };
    let wanted = Wanted {
        topics: file
            .topics
            .map(|entries| it.section(entries, |it, name, topic| it.topic(name, topic.unwrap_or_default()))),
        subjects: file.schemas.map(|entries| it.section(entries, Validator::subject)),
        users: file.users.map(|entries| it.section(entries, Validator::user)),
        acls: file.acls.map(|entries| {
            let each =
                entries.into_iter().filter_map(|entry| it.at(entry.referenced.line(), acls(entry.value)));
            each.flat_map(|(line, acls)| acls.into_iter().map(move |acl| (acl, line))).collect()
        }),
        quotas: file
            .quotas
            .map(|entries| it.list(entries.into_iter().map(|it| (it.referenced.line(), quotas(it.value))))),
        znodes: file
            .znodes
            .map(|entries| it.section(entries, |it, path, znode| it.znode(path, znode.unwrap_or_default()))),
        sql: file.sql.map(|entries| {
            let expected = || "expected CREATE STREAM or CREATE TABLE with a name".to_owned();
            it.list((0..).zip(entries).map(|(order, it)| {
                (it.referenced.line(), Statement::parse(&it.value, order).ok_or_else(expected))
            }))
        }),
    };
    if it.mistakes.is_empty() { Ok(wanted) } else { Err(it.mistakes) }
}

impl Validator<'_> {
    fn at<T>(&mut self, line: u64, result: Result<T, String>) -> Option<(u64, T)> {
        result.map(|it| (line, it)).map_err(|reason| self.mistakes.push(Mistake(line, reason))).ok()
    }

    fn section<A, B>(
        &mut self,
        entries: Entries<A>,
        check: impl Fn(&mut Self, &str, A) -> Result<B, String>,
    ) -> Section<String, B> {
        let checked = entries.0.into_iter().map(|(line, name, entry)| match name.trim() {
            trimmed if trimmed != name || name.is_empty() => {
                (line, Err(format!("the name {name:?} is empty or has a stray space")))
            }
            _ => (line, check(self, &name, entry).map(|it| (name, it))),
        });
        let checked = Vec::from_iter(checked);
        self.list(checked)
    }

    fn list<K: Ord, T>(
        &mut self,
        entries: impl IntoIterator<Item = (u64, Result<(K, T), String>)>,
    ) -> Section<K, T> {
        let mut section = Section::new();
        for (line, entry) in entries {
            if let Some((_, (key, value))) = self.at(line, entry)
                && let Some((first, _)) = section.insert(key, (line, value))
            {
                self.mistakes.push(Mistake(line, format!("line {first} already defines this")));
            }
        }
        section
    }

    fn topic(&mut self, name: &str, topic: syntax::Topic) -> Result<Topic, String> {
        let syntax::Topic { partitions, replicas, settings, records } = topic;
        if is_internal(name) {
            return Err(format!("{name} is an internal topic; change it with `zoolog topic set`"));
        }
        if partitions.is_some_and(|it| it < 1) || replicas.is_some_and(|it| it < 1) {
            return Err("partitions and replicas must be at least 1".to_owned());
        }
        let settings = self.section(settings, |_, key, value| {
            let (_, value) = units::parse_setting(&format!("{key}={value}"))?;
            // A newer broker may know more keys, so it rejects the unknown ones.
            let parsed = settings::topic_config(key).map(|def| settings::parse_value(def, &value));
            parsed.transpose().map(|_| value).map_err(|error| error.to_string())
        });
        let bytes = |value: Value| match value {
            Value::Null => None,
            Value::String(text) => Some(Bytes::from(text)),
            other => Some(Bytes::from(other.to_string())),
        };
        let records = records.into_iter().map(|it| {
            let syntax::Record { key, value, headers } = it.value;
            let headers =
                headers.0.into_iter().map(|(_, key, value)| (key.into(), Some(value.into()))).collect();
            (
                it.referenced.line(),
                Record { key: bytes(key), value: bytes(value), headers, ..Record::default() },
            )
        });
        let settings = settings.into_iter().map(|(key, (_, value))| (key, value)).collect();
        Ok(Topic { partitions, replicas, settings, records: records.collect() })
    }

    fn subject(&mut self, _: &str, subject: syntax::Subject) -> Result<Subject, String> {
        let versions = subject.versions.into_iter().filter_map(|it| {
            let definition = self.definition(it.value);
            self.at(it.referenced.line(), definition)
        });
        let (versions, level) =
            (versions.collect(), subject.compatibility.map(|it| it.parse::<Compatibility>()));
        Ok(Subject { compatibility: level.transpose().map_err(|error| error.to_string())?, versions })
    }

    fn definition(&self, version: syntax::Version) -> Result<Definition, String> {
        let format = match version.format {
            Some(name) => name.parse().map_err(|error: schemas::Error| error.to_string())?,
            None => version
                .file
                .as_deref()
                .and_then(crate::schema::format_of)
                .ok_or("add type: avro, protobuf or json")?,
        };
        let text = match (version.schema, version.file) {
            (Some(Value::String(text)), None) => text,
            (Some(structure), None) if format != Format::Protobuf => structure.to_string(),
            (None, Some(file)) => syntax::read_text(&self.directory.join(file))?.replace("\r\n", "\n"),
            _ => return Err("a version has either the text in schema, or a file".to_owned()),
        };
        if version.references.is_empty() {
            Schema::parse(format, &text, &[]).map_err(|error| format!("invalid schema: {error}"))?;
        }
        let references = version.references.into_iter().map(|it| Reference {
            name: it.name,
            subject: it.subject,
            version: it.version.unwrap_or(-1),
        });
        Ok(Definition { format, references: references.collect(), text: text.into() })
    }

    fn user(&mut self, name: &str, user: syntax::User) -> Result<Password, String> {
        if let Some(bare) = name.strip_prefix("User:") {
            return Err(format!("{name} is a principal; its user name is {bare}"));
        }
        match (user.password_env, user.password_file) {
            (Some(variable), None) => {
                Ok(crate::target::variable(&variable).map(|it| it.as_str().into()).ok_or(variable))
            }
            (None, Some(file)) => {
                match syntax::read_text(&self.directory.join(&file))?.trim_end_matches(['\r', '\n']) {
                    password if password.is_empty() || password.contains('\n') => {
                        Err(format!("{} must have the password on its only line", file.display()))
                    }
                    password => Ok(Ok(password.into())),
                }
            }
            _ => Err("a user has either password-env or password-file".to_owned()),
        }
    }

    fn znode(&mut self, path: &str, znode: syntax::Znode) -> Result<Znode, String> {
        let is_valid = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(char::is_control);
        if !path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_valid)) {
            return Err(format!("{path} is not a path such as /app/config"));
        }
        let data = match (znode.data, znode.data_base64, znode.data_file) {
            (data, None, None) => data.map(Bytes::from),
            (None, Some(text), None) => {
                let decoded =
                    base64::engine::general_purpose::STANDARD.decode(text.replace(char::is_whitespace, ""));
                Some(decoded.map_err(|error| format!("invalid data-base64: {error}"))?.into())
            }
            (None, None, Some(file)) => Some(syntax::read_bytes(&self.directory.join(file))?.into()),
            _ => return Err("a znode has only one of data, data-base64 and data-file".to_owned()),
        };
        let acl = znode
            .acl
            .map(|names| names.0.iter().map(|it| acl::parse(it)).collect::<Result<Vec<_>, _>>())
            .transpose()?;
        if acl
            .as_ref()
            .is_some_and(|acl| acl.is_empty() || acl.iter().any(|it| it.id.scheme.as_deref() == Some("auth")))
        {
            return Err("an ACL needs an entry, and must name its users instead of using auth".to_owned());
        }
        Ok(Znode { data, acl })
    }
}

fn acls(acl: syntax::Acl) -> Result<Vec<AclBinding>, String> {
    let principals =
        |names: syntax::Names| names.0.iter().map(|it| parse_principal(it)).collect::<Result<Vec<_>, _>>();
    if ((acl.producer || acl.consumer) && acl.topic.0.is_empty()) || (acl.consumer && acl.group.0.is_empty())
    {
        return Err("producer needs a topic, and consumer needs a topic and a group".to_owned());
    }
    let pattern = acl.pattern.map(|it| Pattern::from_str(&it, true)).transpose();
    let selection = Selection {
        allow: principals(acl.allow)?,
        deny: principals(acl.deny)?,
        principal: Vec::new(),
        host: acl.host.0,
        topic: acl.topic.0,
        group: acl.group.0,
        cluster: acl.cluster,
        transactional_id: acl.transactional_id.0,
        delegation_token: acl.delegation_token.0,
        user_principal: acl.user_principal.0,
        pattern: pattern.map_err(|_| "the pattern is literal or prefixed")?,
        operation: acl.operation.0.iter().map(|it| parse_operation(it)).collect::<Result<_, _>>()?,
        producer: acl.producer,
        consumer: acl.consumer,
    };
    // The keys are the flags of `acl create`.
    selection.expand().map_err(|reason| reason.replace(" --", " "))
}

fn quotas(entries: Entries<String>) -> Result<(QuotaEntity, BTreeMap<String, f64>), String> {
    let (names, values): (Vec<_>, Vec<_>) =
        entries.0.into_iter().partition(|it| ["user", "client-id", "ip"].contains(&&*it.1));
    if names.iter().any(|it| it.2 == "*") {
        return Err(format!("* is not a wildcard in quotas; use {}", quota::DEFAULT));
    }
    let entity = QuotaEntity::from_iter(names.into_iter().map(|(_, kind, name)| {
        let name = name.strip_prefix("User:").filter(|_| kind == "user").unwrap_or(&name).to_owned();
        (kind, Some(name).filter(|it| it != quota::DEFAULT))
    }));
    let keys = BTreeSet::from_iter(match (entity.len(), entity.contains_key("ip")) {
        (1, true) => &["connection_creation_rate"][..],
        (1.., false) => {
            &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"]
        }
        _ => return Err("a quota has a user, a client-id or both, or else an ip".to_owned()),
    });
    let values = values.into_iter().map(|(_, key, value)| match keys.contains(&&*key) {
        true => Ok((key.clone(), quota::parse_quota(&format!("{key}={value}"))?.1.unwrap_or_default())),
        false => Err(format!("unknown key {key}; expected {}", crate::output::listed(&keys))),
    });
    Ok((entity, values.collect::<Result<_, String>>()?))
}
