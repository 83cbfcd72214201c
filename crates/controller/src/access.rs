//! Credentials and Kafka ACLs, read from `/config/users`, `/kafka-acl` and `/kafka-acl-extended`.
//!
//! Invariant: invalid data grants no access. Unparsable Kafka ACLs deny access to the resources that they cover, and an
//! unparsable credential authenticates no client. Both are logged.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use crate::config::{AccessSettings, ConfigMap};
use crate::layout::{self, ConfigEntity, UsersSecret};
use crate::shared_map::SharedMap;
use crate::tokens::DelegationToken;
use security::Authorizer;
use security::authorizer::{AccessControlEntry, AclBinding, ResourcePattern, payload};
use security::sasl::ScramMechanism;
use security::sasl::scram::ScramCredential;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The credentials, tokens and ACLs of a cluster view.
#[derive(Clone, Debug, Default)]
pub struct AccessView {
    /// Kafka's ACLs.
    pub authorizer: Authorizer,
    /// SCRAM credentials by user.
    credentials: SharedMap<String, Arc<Credentials>>,
    salt_secret: Arc<[u8]>,
    /// Delegation tokens by id.
    tokens: SharedMap<String, Arc<DelegationToken>>,
}

type Credentials = BTreeMap<ScramMechanism, ScramCredential>;

impl AccessView {
    /// Creates a view without ACLs or credentials, with the defaults from the settings.
    pub(crate) fn new(settings: &AccessSettings) -> AccessView {
        let mut view = AccessView::default();
        view.authorizer.allow_everyone_if_no_acl_found = settings.allow_everyone_if_no_acl_found;
        view
    }

    /// A user's credential for this mechanism.
    pub fn credential(&self, mechanism: ScramMechanism, user: &str) -> Option<&ScramCredential> {
        self.credentials.get(user)?.get(&mechanism)
    }

    /// The secret from which the fake salts of unknown users are derived. It is the same on all nodes.
    pub fn salt_secret(&self) -> &[u8] {
        &self.salt_secret
    }

    /// A delegation token by its id; it may have expired.
    pub fn token(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(id)
    }

    /// All delegation tokens.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.tokens.values()
    }

    /// Applies the znode of a delegation token; `None` if it was deleted.
    pub(crate) fn set_token(&mut self, id: &str, data: Option<&[u8]>) {
        match data.map(|data| DelegationToken::decode(id, data)) {
            Some(Ok(token)) => self.tokens.insert(id.to_owned(), Arc::new(token)),
            Some(Err(error)) => {
                tracing::warn!(%error, "ignoring an invalid delegation token");
                self.tokens.remove(id);
            }
            None => drop(self.tokens.remove(id)),
        }
    }

    /// Applies the data of `/config/users`.
    pub(crate) fn set_users(&mut self, data: Option<&[u8]>) {
        let decode = |data| layout::decode::<UsersSecret>("SCRAM secret", layout::USERS, data);
        let secret = data.filter(|data| !data.is_empty()).map(decode).transpose();
        // Authentication works without the secret, but clients can then distinguish unknown users from known ones.
        let secret = secret.unwrap_or_else(|error| {
            tracing::warn!(%error, "clients can discover which users have SCRAM credentials; clear the znode's data and restart to regenerate it");
            None
        });
        self.salt_secret = secret.map(|secret| secret.salt_secret.into_bytes()).unwrap_or_default().into();
    }

    /// The users that have credentials, with their mechanisms.
    pub fn scram_users(
        &self,
    ) -> impl Iterator<Item = (&str, impl Iterator<Item = (ScramMechanism, &ScramCredential)>)> {
        self.credentials.iter().map(|(user, credentials)| {
            (user.as_str(), credentials.iter().map(|(mechanism, credential)| (*mechanism, credential)))
        })
    }

    /// Applies the znode of a user's configuration; `None` if it was deleted.
    pub(crate) fn set_user(&mut self, name: &str, data: Option<&[u8]>) {
        let path = layout::config_path(&format!("users/{name}"));
        let Some(user) = layout::desanitized(name) else {
            tracing::warn!("ignoring {path}: the username is not URL-encoded");
            return;
        };
        let config = match data
            .filter(|data| !data.is_empty())
            .map(|data| layout::decode("configuration", &path, data))
        {
            Some(Ok(ConfigEntity { config, .. })) => config,
            Some(Err(error)) => {
                tracing::warn!(%error, "{user} cannot authenticate with SCRAM until this is corrected");
                ConfigMap::new()
            }
            None => ConfigMap::new(),
        };
        let mut credentials = Credentials::new();
        for mechanism in ScramMechanism::ALL {
            match config.get(mechanism.name()).map(|text| ScramCredential::parse(mechanism, text)) {
                Some(Ok(credential)) => {
                    credentials.insert(mechanism, credential);
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "{user} cannot authenticate with {} until {path} is corrected", mechanism.name());
                }
                None => {}
            }
        }
        if credentials.is_empty() {
            self.credentials.remove(&user);
        } else {
            self.credentials.insert(user, Arc::new(credentials));
        }
    }

    /// Applies the znode of a pattern's Kafka ACLs; `None` if it was deleted.
    pub(crate) fn set_acls(&mut self, pattern: &ResourcePattern, data: Option<&[u8]>) {
        match payload::decode(data.unwrap_or_default()) {
            Ok(entries) => {
                // Imports, links and ZooKeeper clients write ACLs without the checks of CreateAcls.
                let check = |entry: &AccessControlEntry| {
                    AclBinding { pattern: pattern.clone(), entry: entry.clone() }.check().err()
                };
                if let Some(error) = entries.iter().find_map(check) {
                    tracing::warn!(%error, "an ACL in {} has no effect", layout::acl_path(pattern));
                }
                self.authorizer.set(pattern, entries);
            }
            Err(error) => {
                let path = layout::acl_path(pattern);
                tracing::warn!(%error, "only super users can access the resources covered by {path} until it is corrected");
                self.authorizer.set_unreadable(pattern);
            }
        }
    }
}
