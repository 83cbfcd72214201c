//! Finds where this cluster admits more than the source. Forwarded requests have the link's permissions there.
//!
//! Invariants: what the source does not reveal counts as restricted. Only the file with the link's credentials can permit wider
//! access, and never to a cluster without an authorizer.
use super::open_resources::{covers_everything, is_open_to_link};
use super::settings::BrokerSettings;
use super::{TIMEOUT, any_broker, optional};
use crate::LinkContext;
use crate::sync::{ACLS, acl_name, local_acls};
use base::properties::{FILE_BYTES_MAX, Properties};
use client::Error;
use client::kafka::{Kafka, Resource};
use client::properties::value;
use controller::ClusterView;
use controller::config::SecurityProtocol;
use controller::link::{LinkRecord, LinkView};
use security::authorizer::{
    AclBinding, AclOperation, AclPermissionType, PatternType, ResourceType, WILDCARD,
};
use security::jaas::LoginModule;
use security::{Principal, parse_super_users};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use takeover::examples;

/// The key of the link's client properties with which their owner accepts the differences.
const WIDER_ACCESS_KEY: &str = "link.allow.wider.access";
pub(super) const ALLOW_EVERYONE_KEY: &str = "allow.everyone.if.no.acl.found";
/// The usual names of listeners that a firewall reserves for brokers.
const INTERNAL_LISTENERS: [&str; 2] = ["INTERNAL", "REPLICATION"];
const NO_AUTHORIZER: &str = "the source has an authorizer and this cluster has none, so any client could use the link's permissions; \
                             set authorizer.class.name here before `zoolog link forward`";

/// What the link's client properties say about its identity.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkLogin {
    /// Whether it uses SASL or a client certificate.
    authenticates: bool,
    pub(crate) scram_user: Option<String>,
    has_registry_password: bool,
    allows_wider_access: bool,
}

impl LinkLogin {
    /// An error contains no text from the file.
    pub(crate) async fn read(context: &LinkContext, link: &LinkRecord) -> Result<LinkLogin, Error> {
        let (Some(path), disk) = (link.command_config.clone(), context.world.disk.clone()) else {
            return Ok(LinkLogin::default());
        };
        let read = context.world.workers.blocking(move || {
            Some(LinkLogin::of(
                &Properties::parse(&disk.read_file(Path::new(&path), FILE_BYTES_MAX).ok()?).ok()?,
            ))
        });
        read.await
            .ok()
            .flatten()
            .ok_or_else(|| Error::Settings("the link's client properties cannot be read".to_owned()))
    }

    fn of(properties: &Properties) -> LinkLogin {
        let get = |key| value(properties, key).unwrap_or_default();
        let has_any = |keys: [&'static str; 2]| keys.into_iter().any(|key| !get(key).is_empty());
        let protocol = SecurityProtocol::from_name(&get("security.protocol").to_uppercase());
        let has_sasl = protocol.is_some_and(SecurityProtocol::has_logins);
        let has_certificate = protocol.is_some_and(SecurityProtocol::is_encrypted)
            && has_any(["ssl.keystore.location", "ssl.keystore.key"]);
        let module = LoginModule::parse(get("sasl.jaas.config")).ok();
        let user =
            module.as_ref().and_then(LoginModule::login).map_or(get("sasl.username"), |(name, _)| name);
        let uses_scram = has_sasl && get("sasl.mechanism").to_uppercase().starts_with("SCRAM");
        LinkLogin {
            authenticates: has_sasl || has_certificate,
            scram_user: uses_scram.then(|| user.to_owned()),
            has_registry_password: has_any(["basic.auth.user.info", "schema.registry.basic.auth.user.info"])
                && !get(crate::schemas::URL_KEY).is_empty(),
            allows_wider_access: get(WIDER_ACCESS_KEY).eq_ignore_ascii_case("true"),
        }
    }
}

/// The listeners of a cluster that are not reserved for controllers.
#[derive(Clone, Debug, Default)]
struct Listeners {
    /// Those without authentication.
    open: BTreeSet<String>,
    /// Whether one of those is meant for clients, because brokers use another one or because no listener is secured.
    is_open_to_clients: bool,
    has_secured: bool,
}

impl Listeners {
    /// `setting` returns the value of a broker key. Listeners whose names start with one of `internal` are not meant for clients.
    fn new(
        protocols: BTreeMap<String, SecurityProtocol>,
        setting: impl Fn(&str) -> Option<String>,
        internal: &[&str],
    ) -> Listeners {
        let controllers = setting("controller.listener.names").unwrap_or_default().to_uppercase();
        let brokers =
            setting("inter.broker.listener.name").or_else(|| setting("security.inter.broker.protocol"));
        let mut listeners = Listeners::default();
        for (name, protocol) in protocols {
            if controllers.split(',').any(|it| it.trim() == name) {
                continue;
            }
            let own = setting(&format!("listener.name.{}.ssl.client.auth", name.to_lowercase()));
            let client_auth = own.or_else(|| setting("ssl.client.auth")).unwrap_or_default();
            if protocol.has_logins()
                || (protocol.is_encrypted() && client_auth.eq_ignore_ascii_case("required"))
            {
                listeners.has_secured = true;
            } else {
                listeners.is_open_to_clients |=
                    brokers.as_ref().is_none_or(|it| !it.eq_ignore_ascii_case(&name))
                        && !internal.iter().any(|it| name.starts_with(it));
                listeners.open.insert(name);
            }
        }
        listeners.is_open_to_clients |= !listeners.has_secured && !listeners.open.is_empty();
        listeners
    }

    /// The listeners of all running nodes. Only this node's TLS settings are known.
    fn local(view: &ClusterView) -> Listeners {
        let config = &view.broker_config;
        let mut protocols: BTreeMap<_, _> =
            config.listeners.iter().map(|it| (it.name.clone(), it.protocol)).collect();
        for endpoint in view.brokers.values().flat_map(|it| &it.endpoints) {
            let Some(protocol) = SecurityProtocol::from_name(&endpoint.protocol) else { continue };
            let known = protocols.entry(endpoint.listener.clone()).or_insert(protocol);
            if protocol == SecurityProtocol::Plaintext {
                *known = protocol;
            }
        }
        Listeners::new(protocols, |key| config.value(key).map(|it| it.to_string()), &[])
    }

    fn of_source(settings: &BrokerSettings) -> Listeners {
        let list =
            |key| settings.value(key).unwrap_or_default().split(',').map(|it| it.trim().to_uppercase());
        let map: Vec<String> = list("listener.security.protocol.map").collect();
        let protocols = list("listeners").filter_map(|listener| {
            let (name, _) = listener.split_once("://")?;
            let protocol = map.iter().find_map(|it| it.strip_prefix(name)?.strip_prefix(':'));
            Some((name.to_owned(), SecurityProtocol::from_name(protocol.unwrap_or(name))?))
        });
        Listeners::new(protocols.collect(), |key| settings.value(key).map(str::to_owned), &INTERNAL_LISTENERS)
    }
}

/// Whom this cluster admits.
#[derive(Clone, Debug, Default)]
struct Local {
    has_authorizer: bool,
    allows_everyone: bool,
    /// Whether every resource of a forwarded request has an ACL, so that `allows_everyone` has no effect on it.
    has_acls_everywhere: bool,
    super_users: BTreeSet<Principal>,
    listeners: Listeners,
    has_registry: bool,
    /// The ACLs that allow a forwarded request.
    grants: Vec<AclBinding>,
    scram_users: Vec<String>,
}

impl Local {
    fn may_write(&self, principal: &Principal) -> bool {
        let names = [principal.clone(), Principal::wildcard()];
        !self.has_authorizer
            || self.allows_everyone
            || self.super_users.contains(principal)
            || self.grants.iter().any(|it| names.contains(&it.entry.principal))
    }
}

/// Whom the source admits, as far as it shows that.
#[derive(Clone, Debug, Default)]
struct Source {
    has_authorizer: bool,
    settings: BrokerSettings,
    /// Whether it opens the resources without an ACL to everyone, if its responses show that.
    allows_everyone: Option<bool>,
    /// The names of its ACLs, including those that it has removed since they were last copied.
    acls: BTreeSet<String>,
    scram_users: Option<BTreeSet<String>>,
}

/// Why forwarding would give the clients of this cluster permissions that they lack at the source. `is_restricted` says that the
/// link's principal is known to be no super user there.
pub async fn forwarding_obstacles(
    context: &LinkContext,
    link: &LinkView,
    is_restricted: bool,
) -> Vec<String> {
    let source = context.source(link).kafka().with_timeout(TIMEOUT);
    let found = async {
        find_obstacles(context, &source, link, &LinkLogin::read(context, link).await?, is_restricted).await
    };
    found
        .await
        .unwrap_or_else(|error| vec![format!("cannot find out which clients the source admits: {error}")])
}

pub(super) async fn find_obstacles(
    context: &LinkContext,
    kafka: &Kafka,
    link: &LinkView,
    login: &LinkLogin,
    is_restricted: bool,
) -> Result<Vec<String>, Error> {
    let (view, broker) = (context.controller.view(), any_broker(kafka).await?);
    let (access, client) = (&view.broker_config.access, kafka.at(broker.address));
    let (mut source, mut their_acls) = (Source::default(), None);
    match client.acls().await {
        Err(error) if error.is_security_disabled() => {}
        // A source that rejects the request counts as having an authorizer.
        listed => {
            source.has_authorizer = true;
            their_acls = optional(listed)?;
            source.acls.extend(their_acls.iter().flatten().map(acl_name));
        }
    }
    if source.has_authorizer || login.authenticates {
        let settings = optional(client.settings(Resource::Broker(broker.id), false).await)?;
        source.settings = BrokerSettings::new(settings.unwrap_or_default());
    }
    if access.allow_everyone_if_no_acl_found
        && source.settings.hides(ALLOW_EVERYONE_KEY)
        && let Some(acls) = &their_acls
    {
        // A super user may use every resource, whatever the setting.
        let has_no_super_users =
            !source.settings.hides("super.users") && source.settings.value("super.users").is_none();
        let is_open = is_open_to_link(kafka, acls).await?;
        source.allows_everyone = is_open.filter(|is_open| !is_open || is_restricted || has_no_super_users);
    }
    let mut effective = Vec::from_iter(local_acls(&view));
    if !link.state.accepts_writes() {
        // These are copied before anything is forwarded.
        effective.extend(their_acls.into_iter().flatten());
    }
    if login.scram_user.is_some() {
        let users = optional(client.scram_users().await)?;
        source.scram_users = users.map(|users| users.into_iter().map(|it| it.name).collect());
    }
    let local = Local {
        has_authorizer: access.has_authorizer,
        allows_everyone: access.allow_everyone_if_no_acl_found,
        has_acls_everywhere: covers_everything(&effective),
        super_users: access.super_users.iter().cloned().collect(),
        listeners: Listeners::local(&view),
        has_registry: !view.broker_config.schema_registry.listeners.is_empty(),
        grants: local_acls(&view).into_iter().filter(|acl| allows_forwarded_request(link, acl)).collect(),
        scram_users: view.access.scram_users().map(|(name, _)| name.to_owned()).collect(),
    };
    if local.grants.iter().any(|acl| !source.acls.contains(&acl_name(acl))) {
        let copied = context.controller.record_copied(link, ACLS, &BTreeSet::new()).await;
        source.acls.extend(copied.unwrap_or_default());
    }
    // The users and ACLs of a promoted cluster are the current ones. A demotion lists those that the source lacks.
    Ok(obstacles(login, &local, &source, !link.state.accepts_writes()))
}

fn allows_forwarded_request(link: &LinkView, AclBinding { pattern, entry }: &AclBinding) -> bool {
    use AclOperation::{All, Alter, AlterConfigs, Create, Delete, Read, Write};
    let operations: &[AclOperation] = match pattern.resource_type {
        ResourceType::Topic => {
            let is_one_topic = pattern.pattern_type == PatternType::Literal && pattern.name != WILDCARD;
            if is_one_topic && !link.matches(&pattern.name) {
                return false;
            }
            // Read permits commits.
            &[All, Read, Write, Create, Delete, Alter, AlterConfigs]
        }
        ResourceType::Group => &[All, Read, Delete, AlterConfigs],
        ResourceType::TransactionalId => &[All, Write],
        ResourceType::Cluster => &[All, Create, Alter, AlterConfigs],
        ResourceType::DelegationToken | ResourceType::User => &[],
    };
    entry.permission_type == AclPermissionType::Allow && operations.contains(&entry.operation)
}

fn obstacles(login: &LinkLogin, local: &Local, source: &Source, compares_entries: bool) -> Vec<String> {
    let (mut found, anonymous) = (Vec::new(), Principal::anonymous());
    let (ours, theirs) = (&local.listeners, Listeners::of_source(&source.settings));
    let is_wider = theirs.open.is_empty() || (ours.is_open_to_clients && !theirs.is_open_to_clients);
    let is_super_only_here = source.has_authorizer
        && local.super_users.contains(&anonymous)
        && !source.settings.hides("super.users")
        && !parse_super_users(source.settings.value("super.users").unwrap_or_default())
            .is_ok_and(|users| users.contains(&anonymous));
    if login.authenticates && !ours.open.is_empty() && local.may_write(&anonymous) {
        let names = examples(&ours.open);
        if is_wider {
            found.push(format!(
                "the source requires authentication, but anonymous clients can write through these listeners here: {names}; \
                 require SASL or client certificates on them"
            ));
        } else if is_super_only_here {
            found.push(format!("{anonymous} is in super.users here but not at the source; remove it"));
        }
    }
    if login.has_registry_password && local.has_registry && !ours.has_secured && local.may_write(&anonymous) {
        found.push(
            "the source's schema registry requires a password, but this cluster's does not; require authentication on a listener"
                .to_owned(),
        );
    }
    if source.has_authorizer && local.has_authorizer {
        let theirs = match source.settings.hides(ALLOW_EVERYONE_KEY) {
            true => source.allows_everyone,
            false => Some(
                source.settings.value(ALLOW_EVERYONE_KEY).is_some_and(|it| it.eq_ignore_ascii_case("true")),
            ),
        };
        if local.allows_everyone && !local.has_acls_everywhere && theirs != Some(true) {
            let theirs = match theirs {
                Some(_) => "is false at the source; set it to false",
                None => {
                    "is hidden at the source. `zoolog link forward` can find it out only if the link's principal may describe \
                     ACLs and is no super user there; otherwise set it to false"
                }
            };
            found.push(format!("{ALLOW_EVERYONE_KEY} is true here and {theirs}"));
        }
        let own: Vec<_> = local.grants.iter().map(acl_name).filter(|it| !source.acls.contains(it)).collect();
        if compares_entries && !own.is_empty() {
            found.push(format!(
                "the source does not list these ACLs: {}; create them there, or delete them here",
                examples(own)
            ));
        }
    }
    if let Some(theirs) = source.scram_users.as_ref().filter(|_| compares_entries) {
        // A super user can start a link with the same credentials anyway.
        let gains = |user: Principal| local.may_write(&user) && !local.super_users.contains(&user);
        let own: Vec<_> = local
            .scram_users
            .iter()
            .filter(|it| !theirs.contains(*it) && gains(Principal::user(it)))
            .collect();
        if !own.is_empty() {
            found.push(format!(
                "the source lacks these SCRAM users: {}; create them there, or delete them here",
                examples(own)
            ));
        }
    }
    if login.allows_wider_access {
        found.clear();
    } else if let Some(last) = found.last_mut() {
        *last += &format!(
            ". If that access is intended, set {WIDER_ACCESS_KEY}=true in the link's client properties"
        );
    }
    if source.has_authorizer && !local.has_authorizer {
        found.insert(0, NO_AUTHORIZER.to_owned());
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::fence_record::deny;

    const SASL: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=link\n";
    const OPEN: &str = "listeners=PLAINTEXT://:1 inter.broker.listener.name=PLAINTEXT";
    const SECURED: &str = "listeners=SASL_SSL://:1,CONTROLLER://:2 controller.listener.names=CONTROLLER \
                           listener.security.protocol.map=CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL";
    const OPEN_TO_BROKERS: &str =
        "listeners=PLAINTEXT://:1,SASL_SSL://:2 inter.broker.listener.name=PLAINTEXT";
    const OPEN_TO_CLIENTS: &str =
        "listeners=PLAINTEXT://:1,SASL_SSL://:2 inter.broker.listener.name=SASL_SSL";

    fn login(text: &str) -> LinkLogin {
        LinkLogin::of(&Properties::parse(text.as_bytes()).expect("properties"))
    }

    fn local(settings: &str) -> Local {
        Local { listeners: Listeners::of_source(&BrokerSettings::parse(settings)), ..Local::default() }
    }

    fn source(settings: &str) -> Source {
        Source { settings: BrokerSettings::parse(settings), ..Source::default() }
    }

    fn allow(user: &str, operation: AclOperation) -> AclBinding {
        let mut acl = deny(ResourceType::Topic, "orders", operation);
        (acl.entry.principal, acl.entry.permission_type) = (Principal::user(user), AclPermissionType::Allow);
        acl
    }

    #[test]
    fn anonymous_clients_are_admitted_only_as_far_as_at_the_source() {
        let certificate = "security.protocol=SSL\nssl.keystore.location=/key";
        for (properties, ours, theirs, is_refused) in [
            ("", OPEN, "", false),
            ("security.protocol=SSL", OPEN, "", false),
            (SASL, OPEN, "", true),
            (SASL, OPEN, SECURED, true),
            (SASL, OPEN, OPEN_TO_BROKERS, true),
            (SASL, OPEN, OPEN_TO_CLIENTS, false),
            (SASL, OPEN_TO_BROKERS, SECURED, true),
            (SASL, OPEN_TO_BROKERS, OPEN_TO_BROKERS, false),
            (SASL, OPEN_TO_CLIENTS, OPEN_TO_BROKERS, true),
            (SASL, SECURED, SECURED, false),
            (certificate, "listeners=SSL://:1 ssl.client.auth=requested", "", true),
            (certificate, "listeners=SSL://:1 listener.name.ssl.ssl.client.auth=required", "", false),
            (&*format!("{SASL}{WIDER_ACCESS_KEY}=true"), OPEN, SECURED, false),
        ] {
            let found = obstacles(&login(properties), &local(ours), &source(theirs), true);
            assert_eq!(!found.is_empty(), is_refused, "{properties} / {ours} / {theirs}: {found:?}");
        }
    }

    #[test]
    fn every_permission_that_only_this_cluster_grants_is_an_obstacle() {
        type Change = fn(&mut Local, &mut Source);
        let cases: [(Change, &str); 15] = [
            (|_, _| {}, ""),
            (|ours, _| ours.listeners = local(OPEN).listeners, ""),
            (|ours, _| ours.has_authorizer = false, "has none"),
            (|ours, _| ours.allows_everyone = true, "is false at the source"),
            (
                |ours, theirs| {
                    (ours.allows_everyone, theirs.settings) =
                        (true, BrokerSettings::parse(ALLOW_EVERYONE_KEY))
                },
                "is hidden",
            ),
            (
                |ours, theirs| {
                    (ours.allows_everyone, theirs.settings) =
                        (true, BrokerSettings::parse("allow.everyone.if.no.acl.found=true"))
                },
                "",
            ),
            (|ours, _| (ours.allows_everyone, ours.has_acls_everywhere) = (true, true), ""),
            (
                |ours, theirs| {
                    (ours.allows_everyone, theirs.allows_everyone) = (true, Some(true));
                    theirs.settings = BrokerSettings::parse(ALLOW_EVERYONE_KEY);
                },
                "",
            ),
            (
                |ours, theirs| {
                    (ours.allows_everyone, theirs.allows_everyone) = (true, Some(false));
                    theirs.settings = BrokerSettings::parse(ALLOW_EVERYONE_KEY);
                },
                "is false at the source",
            ),
            (|ours, _| ours.grants.push(allow("bob", AclOperation::Write)), "User:bob"),
            (|ours, _| ours.scram_users.push("ann".to_owned()), "SCRAM users: ann"),
            (|ours, _| ours.scram_users.push("without-acls".to_owned()), ""),
            (
                |ours, _| {
                    (ours.listeners, ours.super_users) =
                        (local(OPEN).listeners, [Principal::anonymous()].into())
                },
                "anonymous clients",
            ),
            (
                |ours, theirs| {
                    (ours.listeners, ours.super_users) =
                        (local(OPEN).listeners, [Principal::anonymous()].into());
                    theirs.settings = BrokerSettings::parse(OPEN_TO_CLIENTS);
                },
                "super.users",
            ),
            (|ours, theirs| (ours.allows_everyone, theirs.has_authorizer) = (true, false), ""),
        ];
        for (index, (change, expected)) in cases.into_iter().enumerate() {
            let copied = allow("ann", AclOperation::Write);
            let (acls, scram_users) = ([acl_name(&copied)].into(), Some(BTreeSet::new()));
            let mut theirs = Source { has_authorizer: true, acls, scram_users, ..source(SECURED) };
            let mut ours = Local { has_authorizer: true, grants: vec![copied], ..local(SECURED) };
            change(&mut ours, &mut theirs);
            let found = obstacles(&login(SASL), &ours, &theirs, true).join("; ");
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{index}: {found}");
            let accepted = obstacles(&login(&format!("{SASL}{WIDER_ACCESS_KEY}=true")), &ours, &theirs, true);
            assert_eq!(accepted.is_empty(), ours.has_authorizer, "{index}");
        }
    }

    #[test]
    fn a_registry_without_a_password_does_not_forward_to_one_with_a_password() {
        let login = login("schema.registry.url=http://registry\nbasic.auth.user.info=link:secret");
        for (listeners, count) in [(OPEN, 1), (OPEN_TO_BROKERS, 0)] {
            let ours = Local { has_registry: true, ..local(listeners) };
            assert_eq!(obstacles(&login, &ours, &source(OPEN), true).len(), count);
        }
    }
}
