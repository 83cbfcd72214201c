//! The software name and version that a client reports (KIP-511). Client metrics subscriptions can match on them.
use kafka_wire::messages::ApiVersionsRequest;
use std::sync::{Arc, OnceLock};

/// The maximum stored length of the name and of the version.
const CHARS_MAX: usize = 64;

/// The first name and version reported on a connection, separated by a space.
#[derive(Clone, Debug, Default)]
pub(crate) struct Software(OnceLock<Arc<str>>);

impl Software {
    /// Records the name and version from a request. Versions before 3 have neither.
    pub(crate) fn note(&self, request: &ApiVersionsRequest) {
        if !request.client_software_name.is_empty() {
            let short = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
            let (name, version) = (&request.client_software_name, &request.client_software_version);
            self.0.get_or_init(|| format!("{} {}", short(name), short(version)).into());
        }
    }

    /// Adopts the values reported before authentication.
    pub(crate) fn adopt(&self, earlier: &mut Software) {
        if let Some(software) = earlier.0.take() {
            self.0.get_or_init(|| software);
        }
    }

    /// The name and the version; empty if the client has not reported them.
    pub(crate) fn text(&self) -> &str {
        self.0.get().map_or("", |both| both)
    }

    /// As in Kafka, both are `unknown` if the client has not reported them.
    pub(crate) fn name_and_version(&self) -> (&str, &str) {
        self.0.get().and_then(|both| both.split_once(' ')).unwrap_or(("unknown", "unknown"))
    }
}
