//! SCRAM credentials, stored in the znodes of users.
//!
//! Invariant: these znodes are restricted to the server and super users before a credential is stored in them. Read access would
//! allow an offline password attack, and write access would allow impersonating any user.
//! Tested in `crates/kafka/tests/it/credentials.rs`.
use super::AdminError;
use super::configs::notification;
use crate::config::ConfigMap;
use crate::controller::Controller;
use crate::fenced_writes::set_if_unchanged;
use crate::layout::{self, ConfigEntity, UsersSecret};
use crate::reconcile::create_protected;
use base::Random;
use ensemble::{Chroot, Coordinator, CoordinatorError, Write};
use security::sasl::scram::ScramCredential;
use security::sasl::{DigestSecret, ScramMechanism};
use tree::{AclList, Tree, TreeError};

/// The length in bytes of the secret from which unknown users' salts are derived.
const SECRET_BYTES: usize = 32;

/// A change of a user's credentials: the mechanism with its new credential, or with none.
pub type CredentialChange = (ScramMechanism, Option<ScramCredential>);

/// The DIGEST-MD5 secret of a stored user. The ZooKeeper port reads it from the tree, so that it needs no running broker.
pub fn digest_secret(tree: &Tree, chroot: &Chroot, user: &str) -> Option<DigestSecret> {
    let path = layout::config_path(&format!("users/{}", layout::sanitized(user)));
    let data = tree.get(&chroot.full(&path))?.data()?;
    let ConfigEntity { config, .. } = layout::decode("settings", &path, data).ok()?;
    DigestSecret::parse(config.get(DigestSecret::KEY)?, &scram_credentials(&config))
}

fn scram_credentials(config: &ConfigMap) -> String {
    ScramMechanism::ALL.map(|mechanism| config.get(mechanism.name()).map_or("", String::as_str)).join(";")
}

impl Controller {
    /// Whether users get a DIGEST-MD5 secret beside their SCRAM credentials.
    pub fn offers_digest_md5(&self) -> bool {
        self.shared.options.config.access.offers_digest_md5
    }

    /// Changes credentials of a user, all of them or none. The user's DIGEST-MD5 secret is replaced with `digest` or removed.
    ///
    /// # Errors
    /// [`AdminError::UnknownCredential`] if a credential to be deleted does not exist.
    pub async fn alter_credentials(
        &self,
        user: &str,
        changes: &[CredentialChange],
        digest: Option<DigestSecret>,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        let random = &*self.shared.options.world.random;
        let entity = format!("users/{}", layout::sanitized(user));
        let path = layout::config_path(&entity);
        loop {
            if coordinator.get(layout::USERS).await?.is_none_or(|(_, stat)| stat.aversion == 0) {
                protect_user_znodes(&*coordinator, random).await?;
            }
            let found = coordinator.get(&path).await?;
            let (mut config, stat) = match found {
                Some((data, stat)) => {
                    let data = data.filter(|data| !data.is_empty());
                    let decode = |data: &[u8]| layout::decode::<ConfigEntity>("settings", &path, data);
                    let stored = data.as_deref().map(decode).transpose();
                    let stored = stored.map_err(|error| AdminError::InvalidRequest(error.to_string()))?;
                    (stored.map(|stored| stored.config).unwrap_or_default(), Some(stat))
                }
                None => Default::default(),
            };
            let before = config.clone();
            for (mechanism, credential) in changes {
                let known = match credential {
                    Some(credential) => config.insert(mechanism.name().to_owned(), credential.to_text()),
                    None => config.remove(mechanism.name()),
                };
                if credential.is_none() && known.is_none() {
                    return Err(AdminError::UnknownCredential);
                }
            }
            match digest.filter(|_| self.offers_digest_md5()) {
                Some(secret) => {
                    config.insert(DigestSecret::KEY.to_owned(), secret.to_text(&scram_credentials(&config)))
                }
                None => config.remove(DigestSecret::KEY),
            };
            let data = layout::encode(&ConfigEntity { version: 1, config });
            let mut writes = match stat {
                Some(stat) => {
                    let close = Write::SetAcl { path: path.clone(), acl: AclList::closed(), version: 0 };
                    let set = set_if_unchanged(path.clone(), data, &stat);
                    Some(close).filter(|_| stat.aversion == 0).into_iter().chain(set).collect()
                }
                None => vec![create_protected(path.clone(), Some(data))],
            };
            writes.push(notification(&entity));
            match coordinator.multi(writes).await {
                Ok(_) => {}
                // The user was changed concurrently.
                Err(error)
                    if matches!(
                        error.refused(),
                        Some(TreeError::BadVersion | TreeError::NodeExists | TreeError::NoNode)
                    ) =>
                {
                    coordinator.sync().await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            let was = |mechanism: &ScramMechanism| {
                before.get(mechanism.name()).and_then(|text| ScramCredential::parse(*mechanism, text).ok())
            };
            // A later change may overwrite this one before the view shows it.
            let is_shown = |(mechanism, wanted): &CredentialChange, now: Option<&ScramCredential>| {
                now == wanted.as_ref() || now != was(mechanism).as_ref()
            };
            return self
                .wait_until(timeout_ms, |view| {
                    changes.iter().all(|change| is_shown(change, view.access.credential(change.0, user)))
                })
                .await;
        }
    }
}

/// Restricts the ACLs of the users' znodes, and creates the secret from which unknown users' salts are derived. Znodes whose ACL
/// was set explicitly keep it.
pub(crate) async fn protect_user_znodes(
    coordinator: &dyn Coordinator,
    random: &dyn Random,
) -> Result<(), CoordinatorError> {
    loop {
        let mut writes = Vec::new();
        let names = coordinator.children(layout::USERS).await?.unwrap_or_default();
        let users = names.iter().map(|name| layout::config_path(&format!("users/{name}")));
        for path in std::iter::once(layout::USERS.to_owned()).chain(users) {
            let Some((data, stat)) = coordinator.get(&path).await? else { continue };
            // First, so that nothing is written into a znode that is still open.
            if stat.aversion == 0 {
                writes.push(Write::SetAcl { path: path.clone(), acl: AclList::closed(), version: 0 });
            }
            if path == layout::USERS && data.is_none_or(|data| data.is_empty()) {
                let secret = UsersSecret { version: 1, salt_secret: secret(random) };
                writes.push(Write::Set { path, data: Some(layout::encode(&secret)), version: stat.version });
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        match coordinator.multi(writes).await {
            // Another node is doing the same, or a user was just deleted.
            Err(error) if matches!(error.refused(), Some(TreeError::BadVersion | TreeError::NoNode)) => {
                coordinator.sync().await?;
            }
            other => return other.map(|_| ()),
        }
    }
}

fn secret(random: &dyn Random) -> String {
    let mut bytes = [0; SECRET_BYTES];
    random.fill(&mut bytes);
    hex::encode(bytes)
}
