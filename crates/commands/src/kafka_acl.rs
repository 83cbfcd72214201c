//! `acl`: lists, creates and deletes Kafka ACLs, with the flags of `kafka-acls.sh`.
//!
//! Invariant: `delete` removes exactly the ACLs that `list` prints for the same flags.
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, counted, listed, note, warn};
use crate::target::Context;
use crate::terminal::Confirmation;
use security::Principal;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, CLUSTER_NAME, PatternType,
    ResourcePattern, ResourceType, WILDCARD,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog acl create --allow ann --consumer --topic orders --group billing
  zoolog acl list --topic orders --pattern match
  zoolog acl delete --principal ann";

/// The arguments of `acl`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Acls {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the ACLs that match the flags
    #[command(aliases = ["ls", "describe"])]
    List(Selection),
    /// Creates an ACL for each principal, host, resource and operation
    #[command(alias = "add")]
    Create(Selection),
    /// Deletes the ACLs that match the flags
    #[command(aliases = ["remove", "rm"])]
    Delete {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Pattern {
    Literal,
    Prefixed,
    Any,
    Match,
}

#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub(crate) struct Selection {
    /// An allowed principal; ann means User:ann, and * means all users
    #[arg(long, alias = "allow-principal", value_name = "PRINCIPAL", value_parser = parse_principal)]
    pub(crate) allow: Vec<Principal>,
    /// A denied principal
    #[arg(long, alias = "deny-principal", value_name = "PRINCIPAL", value_parser = parse_principal)]
    pub(crate) deny: Vec<Principal>,
    /// Selects both the allow and the deny ACLs of a principal
    #[arg(long, value_parser = parse_principal)]
    pub(crate) principal: Vec<Principal>,
    /// The client's IP address, or a subnet such as 192.0.2.0/24 [default: *]
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    pub(crate) host: Vec<String>,
    /// A topic, or * for all
    #[arg(long, value_delimiter = ',')]
    pub(crate) topic: Vec<String>,
    /// A group, or * for all
    #[arg(long)]
    pub(crate) group: Vec<String>,
    /// The cluster
    #[arg(long)]
    pub(crate) cluster: bool,
    /// A transactional ID, or * for all
    #[arg(long, value_name = "ID")]
    pub(crate) transactional_id: Vec<String>,
    /// A delegation token ID
    #[arg(long, value_name = "ID")]
    pub(crate) delegation_token: Vec<String>,
    /// A user as the owner of delegation tokens
    #[arg(long, value_name = "PRINCIPAL")]
    pub(crate) user_principal: Vec<String>,
    /// How resource names are compared; match selects all ACLs that apply to a name [default: literal]
    #[arg(long, alias = "resource-pattern-type", ignore_case = true)]
    pub(crate) pattern: Option<Pattern>,
    /// Operations, such as read,write,describe or all
    #[arg(long, value_delimiter = ',', value_parser = parse_operation)]
    pub(crate) operation: Vec<AclOperation>,
    /// Write, Describe and Create on topics; Write and Describe on transactional IDs
    #[arg(long, requires = "topic")]
    pub(crate) producer: bool,
    /// Read and Describe on topics; Read on groups
    #[arg(long, requires_all = ["topic", "group"])]
    pub(crate) consumer: bool,
}

pub(crate) fn parse_principal(text: &str) -> Result<Principal, &'static str> {
    let principal = text.parse().unwrap_or_else(|_| Principal::user(text));
    match principal.name() {
        "" => Err("the name is empty"),
        name if name != name.trim() => Err("the name begins or ends with a space"),
        _ => Ok(principal),
    }
}

pub(crate) fn parse_operation(text: &str) -> Result<AclOperation, String> {
    let names = || AclOperation::VALUES.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ");
    AclOperation::from_name(&text.replace(['-', '_', ' '], ""))
        .ok_or_else(|| format!("expected one of {}", names()))
}

impl Acls {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, matches!(self.action, Action::List { .. })).await?;
        let find = async |selection: &Selection| {
            let mut acls = kafka.on_controller(async |broker| broker.acls().await).await?;
            acls.retain(|acl| selection.matches(acl));
            Ok::<_, Failure>(acls)
        };
        let acls = match self.action {
            Action::List(selection) => find(&selection).await?,
            Action::Create(selection) => {
                let acls = selection.expand().map_err(Failure::Usage)?;
                acls.iter()
                    .try_for_each(|it| client::names::check("resource", &it.pattern.name))
                    .map_err(Failure::Usage)?;
                kafka.on_controller(async |broker| broker.create_acls(&acls).await).await?;
                acls
            }
            Action::Delete { selection, confirmation } => {
                if selection == Selection::default() {
                    return Err(Failure::Usage(
                        "specify a principal or a resource, or --pattern any for all ACLs".to_owned(),
                    ));
                }
                let acls = find(&selection).await?;
                if acls.is_empty() {
                    return Err(Failure::Missing(
                        "no ACL matches; see `zoolog acl list` and --pattern".to_owned(),
                    ));
                }
                let summaries = acls.iter().map(|AclBinding { pattern, entry }| {
                    format!(
                        "{} {} {} on {}:{}",
                        entry.permission_type,
                        entry.principal,
                        entry.operation,
                        pattern.resource_type,
                        pattern.name
                    )
                });
                confirmation.to(&format!("delete {} ({})", counted(acls.len(), "ACL"), listed(summaries)))?;
                let count = kafka.on_controller(async |broker| broker.delete_acls(&acls).await).await?;
                note(&format!("deleted {}", counted(count, "ACL")));
                acls
            }
        };
        out.show(&acls.iter().map(row).collect())
    }
}

pub(crate) fn row(AclBinding { pattern, entry }: &AclBinding) -> Value {
    json!({
        "principal": entry.principal.to_string(),
        "permission": entry.permission_type.name(),
        "operation": entry.operation.name(),
        "resource": pattern.resource_type.name(),
        "name": pattern.name,
        "pattern": pattern.pattern_type.name(),
        "host": entry.host,
    })
}

impl Selection {
    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let named =
            named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        named.chain(self.cluster.then_some((ResourceType::Cluster, CLUSTER_NAME))).collect()
    }

    fn operations(&self, kind: ResourceType) -> Vec<AclOperation> {
        use AclOperation::{Create, Describe, Read, Write};
        let roles: [(bool, ResourceType, &[AclOperation]); 4] = [
            (self.producer, ResourceType::Topic, &[Write, Describe, Create]),
            (self.producer, ResourceType::TransactionalId, &[Write, Describe]),
            (self.consumer, ResourceType::Topic, &[Read, Describe]),
            (self.consumer, ResourceType::Group, &[Read]),
        ];
        let implied = roles.iter().filter(|role| role.0 && role.1 == kind).flat_map(|role| role.2);
        implied.chain(&self.operation).copied().collect()
    }

    fn matches(&self, AclBinding { pattern, entry }: &AclBinding) -> bool {
        let (resources, is_literal) = (self.resources(), pattern.pattern_type == PatternType::Literal);
        let has_type = match self.pattern {
            None => is_literal || resources.is_empty(),
            Some(Pattern::Literal) => is_literal,
            Some(Pattern::Prefixed) => {
                !is_literal || (self.cluster && pattern.resource_type == ResourceType::Cluster)
            }
            Some(Pattern::Any | Pattern::Match) => true,
        };
        let has_name = |name: &str| {
            let applies = if is_literal { pattern.name == WILDCARD } else { name.starts_with(&pattern.name) };
            name == pattern.name || (applies && self.pattern == Some(Pattern::Match))
        };
        let principals =
            if entry.permission_type == AclPermissionType::Allow { &self.allow } else { &self.deny };
        let is_any_principal = self.allow.is_empty() && self.deny.is_empty() && self.principal.is_empty();
        let is_any_operation = self.operation.is_empty() && !self.producer && !self.consumer;
        has_type
            && (resources.is_empty()
                || resources.iter().any(|(kind, name)| *kind == pattern.resource_type && has_name(name)))
            && (is_any_principal
                || principals.contains(&entry.principal)
                || self.principal.contains(&entry.principal))
            && (is_any_operation || self.operations(pattern.resource_type).contains(&entry.operation))
            && (self.host.is_empty() || self.host.contains(&entry.host))
    }

    /// The ACLs to create. Those that could never match a request are errors.
    pub(crate) fn expand(&self) -> Result<Vec<AclBinding>, String> {
        let allowed = self.allow.iter().map(|it| (it, AclPermissionType::Allow));
        let principals: Vec<_> =
            allowed.chain(self.deny.iter().map(|it| (it, AclPermissionType::Deny))).collect();
        if principals.is_empty() || !self.principal.is_empty() || self.resources().is_empty() {
            return Err(
                "specify principals with --allow or --deny, and a resource such as --topic".to_owned()
            );
        }
        let hosts = if self.host.is_empty() { vec![WILDCARD.to_owned()] } else { self.host.clone() };
        let mut acls = BTreeSet::new();
        for (kind, name) in self.resources() {
            let (pattern, operations) = (self.new_pattern(kind, name)?, self.operations(kind));
            if operations.is_empty()
                || operations.iter().any(|it| *it != AclOperation::All && !kind.operations().contains(it))
            {
                return Err(format!(
                    "for a {kind}, --operation must be All or among {}",
                    listed(kind.operations())
                ));
            }
            for operation in operations {
                for &(principal, permission_type) in &principals {
                    acls.extend(hosts.iter().cloned().map(|host| AclBinding {
                        pattern: pattern.clone(),
                        entry: AccessControlEntry {
                            principal: principal.clone(),
                            host,
                            operation,
                            permission_type,
                        },
                    }));
                }
            }
        }
        acls.iter().try_for_each(AclBinding::check).map_err(|error| error.to_string())?;
        Ok(acls.into_iter().collect())
    }

    fn new_pattern(&self, resource_type: ResourceType, name: &str) -> Result<ResourcePattern, String> {
        let pattern_type = match self.pattern {
            Some(Pattern::Any | Pattern::Match) => return Err("a new ACL is literal or prefixed".to_owned()),
            Some(Pattern::Prefixed) if resource_type != ResourceType::Cluster => PatternType::Prefixed,
            _ => PatternType::Literal,
        };
        if name.contains(WILDCARD) && (name != WILDCARD || pattern_type == PatternType::Prefixed) {
            let text = format!("the * in {name} is not a wildcard; use --pattern prefixed without it");
            if resource_type == ResourceType::Topic {
                return Err(text);
            }
            warn(text);
        }
        Ok(ResourcePattern { resource_type, pattern_type, name: name.to_owned() })
    }
}
