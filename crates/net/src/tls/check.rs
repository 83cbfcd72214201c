//! Checks of a server's TLS configuration that need no connection, so that mistakes show before the first handshake.
use super::config::{authorities, certified_key, provider, server};
use super::options::{ClientAuth, TlsError, TlsOptions};
use super::verify::{Role, check_name, describe, weak_key, weak_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

impl TlsOptions {
    /// Loads the stores as a server does, and returns warnings about insecure certificates in them.
    ///
    /// # Errors
    /// Those of [`crate::TlsServer::open`].
    pub fn check(&self) -> Result<Vec<TlsError>, TlsError> {
        server(self)?;
        let mut warnings = Vec::new();
        if let Some((setting, chain)) = self.own_chain() {
            let reasons = chain.iter().filter_map(|it| weak_key(it).or_else(|| weak_signature(it)));
            warnings.extend(reasons.map(|reason| TlsError::new(setting, reason)));
        }
        if let Some(store) = self.trust_store.as_ref().filter(|_| self.client_auth != ClientAuth::None) {
            let trusted = store.open()?.trusted;
            warnings.extend(trusted.iter().filter_map(weak_key).map(|reason| {
                TlsError::new(
                    &store.setting,
                    format!("clients that depend on a trusted certificate are rejected: {reason}"),
                )
            }));
        }
        Ok(warnings)
    }

    /// Why a node with the same options would not trust this node's certificate. Stores that cannot be loaded are left to [`Self::check`].
    pub fn own_chain_error(&self) -> Option<TlsError> {
        let (setting, chain) = self.own_chain()?;
        let (own, others) = chain.split_first()?;
        let (trust_store, authorities) = authorities(self, &*provider(self).ok()?).ok()?;
        let mut roles =
            [Role::Server].into_iter().chain((self.client_auth != ClientAuth::None).then_some(Role::Client));
        let error = roles.find_map(|role| authorities.validate(own, others, role, UnixTime::now()).err())?;
        Some(TlsError::new(
            setting,
            format!("nodes with the same {trust_store} reject this node: {}", describe(&error)),
        ))
    }

    /// Why this server's certificate fails host name verification for `host`. Stores that cannot be loaded are left to [`Self::check`].
    pub fn own_name_error(&self, host: &str) -> Option<TlsError> {
        let (setting, chain) = self.own_chain()?;
        let error = check_name(chain.first()?, &ServerName::try_from(host).ok()?).err()?;
        Some(TlsError::new(setting, describe(&error)))
    }

    fn own_chain(&self) -> Option<(&str, Vec<CertificateDer<'static>>)> {
        let store = self.key_store.as_ref()?;
        Some((&store.setting, certified_key(store, &*provider(self).ok()?).ok()?.cert))
    }
}
