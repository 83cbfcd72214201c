//! One change of a plan, and how it is printed.
use super::znodes::masked;
use crate::acl;
use crate::cluster_file::wanted::Statement;
use crate::output::counted;
use crate::setting_effects::Change as Setting;
use bytes::Bytes;
use client::kafka::{NewTopic, QuotaEntity, Record, ScramUser};
use jute::Acl;
use schemas::{Compatibility, Definition};
use security::Secret;
use security::authorizer::AclBinding;
use serde_json::{Value, json};

pub(crate) struct Step {
    /// The line that asks for it; 0 for what the file lacks.
    pub(crate) line: u64,
    pub(crate) name: String,
    pub(crate) change: Change,
}

pub(crate) enum Change {
    CreateTopic(NewTopic),
    SetTopic(Vec<Setting>),
    Grow(i32),
    Replicate(usize),
    /// With the latest schemas of the keys and the values, if the file has their subjects.
    WriteRecords(Vec<(u64, Record)>, [Option<Definition>; 2]),
    DeleteTopic,
    SetLevel(Option<Compatibility>),
    /// `follows_latest` if the registry can check it now, because nothing else changes before it.
    Register {
        definition: Definition,
        follows_latest: bool,
    },
    DeleteSubject,
    SetPassword {
        credentials: Vec<ScramUser>,
        password: Secret,
        is_new: bool,
    },
    DeleteUser(Vec<ScramUser>),
    CreateAcl(AclBinding),
    DeleteAcl(AclBinding),
    SetQuotas(QuotaEntity, Vec<(String, Option<f64>)>),
    CreateZnode(Option<Bytes>, Vec<Acl>),
    SetData(Bytes, i32),
    SetAcl(Vec<Acl>),
    DeleteZnode,
    RunSql {
        statement: Statement,
        is_new: bool,
    },
    DropSql,
}

impl Step {
    pub(crate) fn row(&self) -> Value {
        fn settings<T: ToString>(changes: &[(String, Option<T>)]) -> String {
            let each = changes.iter().map(|(key, value)| match value {
                Some(value) => format!("{key}={}", value.to_string()),
                None => format!("unset {key}"),
            });
            Vec::from_iter(each).join(" ")
        }
        let action = |is_new: &bool| if *is_new { "create" } else { "set" };
        let acl_text = |acl: &[Acl]| Vec::from_iter(acl.iter().map(|it| acl::format(&masked(it)))).join(",");
        let binding = |AclBinding { pattern, entry }: &AclBinding| {
            let (kind, pattern_type) = (pattern.resource_type, pattern.pattern_type.name());
            format!(
                "{} {} on {kind}:{pattern_type}:{} from {}",
                entry.permission_type, entry.operation, pattern.name, entry.host
            )
        };
        let (change, resource, detail) = match &self.change {
            Change::CreateTopic(new) => {
                let counts = [("partitions", new.partitions), ("replicas", new.replicas.map(i32::from))];
                let counts =
                    counts.into_iter().filter_map(|(key, count)| Some((key.to_owned(), count?.to_string())));
                let all = counts.chain(new.settings.iter().cloned()).map(|(key, value)| (key, Some(value)));
                ("create", "topic", settings(&Vec::from_iter(all)))
            }
            Change::SetTopic(changes) => ("set", "topic", settings(changes)),
            Change::Grow(count) => ("set", "topic", format!("partitions={count}")),
            Change::Replicate(count) => ("set", "topic", format!("replicas={count}")),
            Change::WriteRecords(records, _) => ("write", "topic", counted(records.len(), "record")),
            Change::DeleteTopic => ("delete", "topic", String::new()),
            Change::SetLevel(level) => {
                ("set", "subject", settings(&[("compatibility".to_owned(), level.map(|it| it.name()))]))
            }
            Change::Register { .. } => ("create", "schema", format!("line {}", self.line)),
            Change::DeleteSubject => ("delete", "subject", String::new()),
            Change::SetPassword { is_new, .. } => (action(is_new), "user", "password".to_owned()),
            Change::DeleteUser(_) => ("delete", "user", String::new()),
            Change::CreateAcl(acl) => ("create", "acl", binding(acl)),
            Change::DeleteAcl(acl) => ("delete", "acl", binding(acl)),
            Change::SetQuotas(_, changes) => ("set", "quota", settings(changes)),
            Change::CreateZnode(_, acl) => ("create", "znode", acl_text(acl)),
            Change::SetData(data, _) => ("set", "znode", counted(data.len(), "byte")),
            Change::SetAcl(acl) => ("set", "znode", acl_text(acl)),
            Change::DeleteZnode => ("delete", "znode", String::new()),
            Change::RunSql { is_new, .. } => (action(is_new), "sql", String::new()),
            Change::DropSql => ("delete", "sql", String::new()),
        };
        json!({"change": change, "resource": resource, "name": self.name, "detail": Some(detail).filter(|it| !it.is_empty())})
    }
}
