//! The software that a client says it is (KIP-511). Subscriptions to clients' metrics tell clients apart by it.
use kafka_wire::messages::ApiVersionsRequest;
use std::sync::OnceLock;

/// How much of a name and of a version is kept.
const CHARS_MAX: usize = 64;

/// What a connection has said first: name and version with a space between them.
#[derive(Debug, Default)]
pub(crate) struct Software(OnceLock<Box<str>>);

impl Software {
    /// Takes note of what a request says. Versions before 3 say nothing.
    pub(crate) fn note(&self, request: &ApiVersionsRequest) {
        if !request.client_software_name.is_empty() {
            let short = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
            let (name, version) = (&request.client_software_name, &request.client_software_version);
            self.0.get_or_init(|| format!("{} {}", short(name), short(version)).into());
        }
    }

    /// Takes over what was said before a login.
    pub(crate) fn adopt(&self, earlier: &mut Software) {
        if let Some(said) = earlier.0.take() {
            self.0.get_or_init(|| said);
        }
    }

    /// Both are `unknown` if the client has not said them, as in Kafka.
    pub(crate) fn name_and_version(&self) -> (&str, &str) {
        self.0.get().and_then(|both| both.split_once(' ')).unwrap_or(("unknown", "unknown"))
    }
}
