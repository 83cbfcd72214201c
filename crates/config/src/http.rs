//! The HTTP listeners, configured with the keys of ZooKeeper's AdminServer and Prometheus provider.
//!
//! Invariant: a node that is configured for HTTPS either serves it or does not start.
use super::loading::Loading;
use super::tls::store;
use admin::{AdminConfig, Https};
use net::{ClientAuth, TlsOptions, is_unspecified};
use settings::ServerSettings;
use std::time::Duration;

/// The HTTP listeners. `has_port` is whether `admin.serverPort` is set.
pub(super) fn ports(settings: &ServerSettings, has_port: bool) -> Vec<AdminConfig> {
    let usual = AdminConfig::default();
    // Without an idle timeout, idle connections could lock out all other clients.
    let time_limit = u64::try_from(settings.admin_idle_ms).ok().filter(|ms| *ms > 0);
    let at = |host: &str, number: i32| AdminConfig {
        host: Some(host.trim().to_owned()).filter(|host| !host.is_empty() && !is_unspecified(host)),
        port: u16::try_from(number).unwrap_or_default(),
        console_hosts: settings.console_hosts.clone().unwrap_or_default(),
        commands_path: settings.admin_commands.clone(),
        time_limit: time_limit.map_or(usual.time_limit, Duration::from_millis),
        ..usual.clone()
    };
    let own = settings.admin_enabled.then(|| AdminConfig {
        is_default: !has_port,
        https: https(settings),
        has_snapshot: settings.admin_snapshots,
        has_restore: settings.admin_restores,
        backup_interval_ms: u64::try_from(settings.admin_interval_ms).unwrap_or(0),
        has_console: settings.console_enabled,
        ..at(&settings.admin_address, settings.admin_port)
    });
    let for_metrics = settings.metrics_provider.ends_with("PrometheusMetricsProvider").then(|| AdminConfig {
        is_default: false,
        has_console: false,
        has_snapshot: false,
        has_restore: false,
        is_for_metrics: true,
        ..at(&settings.metrics_address, settings.metrics_port)
    });
    own.into_iter().chain(for_metrics).collect()
}

/// The AdminServer uses the quorum's TLS settings (`JettyAdminServer`).
fn https(settings: &ServerSettings) -> Option<Https> {
    let options = TlsOptions {
        key_store: store(
            "ssl.quorum.keyStore.location",
            settings.quorum_key_store.as_ref(),
            settings.quorum_key_store_password.as_ref(),
            settings.quorum_key_store_password_file.as_ref(),
        ),
        trust_store: store(
            "ssl.quorum.trustStore.location",
            settings.quorum_trust_store.as_ref(),
            settings.quorum_trust_store_password.as_ref(),
            settings.quorum_trust_store_password_file.as_ref(),
        ),
        client_auth: if settings.admin_needs_certificates { ClientAuth::Required } else { ClientAuth::None },
        protocols: settings.quorum_protocols.clone().unwrap_or_default(),
        cipher_suites: settings.quorum_cipher_suites.clone().unwrap_or_default(),
        ..TlsOptions::default()
    };
    let is_forced = settings.admin_forces_https;
    (is_forced || settings.admin_unifies_ports).then_some(Https { options, is_forced })
}

impl Loading {
    /// Rejects an HTTPS configuration with a missing file.
    pub(super) fn https(&mut self, ports: &[AdminConfig]) {
        for Https { options, .. } in ports.iter().filter_map(|port| port.https.as_ref()) {
            if options.key_store.is_none() {
                self.refuse(
                    "admin.forceHttps and admin.portUnification require a key store; set ssl.quorum.keyStore.location"
                        .to_owned(),
                );
            }
            if options.client_auth == ClientAuth::Required && options.trust_store.is_none() {
                self.refuse(
                    "admin.needClientAuth requires a trust store; set ssl.quorum.trustStore.location"
                        .to_owned(),
                );
            }
        }
    }
}
