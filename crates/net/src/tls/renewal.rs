//! Reloads a TLS configuration when its files change.
//!
//! Invariants: files are checked when a connection or a scrape needs them, at most once per [`POLL_INTERVAL`]. Unusable files
//! change nothing and are reported once. Existing connections keep their configuration.
use super::expiry::{self, CertificateExpiries, Loaded};
use super::options::{TlsError, TlsOptions};
use super::store::read_file;
use arc_swap::ArcSwap;
use base::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum delay before changed files are detected.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The current TLS configuration.
#[derive(Debug)]
pub(super) struct Current<C> {
    config: ArcSwap<C>,
    origin: Option<Origin<C>>,
}

/// The inputs from which the configuration is built.
#[derive(Debug)]
struct Origin<C> {
    options: TlsOptions,
    make: fn(&TlsOptions) -> Result<C, TlsError>,
    file_state: Mutex<FileState>,
}

/// The state of the files at the last check.
#[derive(Debug)]
struct FileState {
    at: Instant,
    files: Files,
    expiries: CertificateExpiries,
}

/// The content of each file, if it is readable.
#[derive(PartialEq, Eq)]
struct Files(Vec<Option<Vec<u8>>>);

/// Omits the content, which includes private keys.
impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} files", self.0.len())
    }
}

impl Files {
    fn read(options: &TlsOptions) -> Files {
        let stores = [&options.key_store, &options.trust_store].into_iter().flatten();
        Files(stores.flat_map(|store| store.files()).map(|path: &Path| read_file(path).ok()).collect())
    }
}

impl<C: Send + Sync + 'static> Current<C> {
    /// A configuration that never changes.
    pub(super) fn fixed(config: Arc<C>) -> Arc<Current<C>> {
        Arc::new(Current { config: ArcSwap::new(config), origin: None })
    }

    /// A configuration that `make` builds from the options, and rebuilds when their files change.
    pub(super) fn open(
        options: &TlsOptions,
        make: fn(&TlsOptions) -> Result<C, TlsError>,
    ) -> Result<Arc<Current<C>>, TlsError> {
        // Read the files before using them, so that a change in between is detected by the next check.
        let files = Files::read(options);
        let config = ArcSwap::from_pointee(make(options)?);
        let file_state = Mutex::new(FileState { at: Instant::now(), files, expiries: expiry::read(options) });
        let current =
            Arc::new(Current { config, origin: Some(Origin { options: options.clone(), make, file_state }) });
        expiry::register(&(current.clone() as Arc<dyn Loaded>));
        Ok(current)
    }

    /// The configuration for the next connection.
    pub(super) async fn get(self: &Arc<Current<C>>) -> Arc<C> {
        if self.is_due() {
            self.look().await;
        }
        self.config.load_full()
    }

    /// Checks the files for changes.
    pub(super) async fn look(self: &Arc<Current<C>>) {
        let current = self.clone();
        // This fails only when the runtime shuts down.
        let _ended = tokio::task::spawn_blocking(move || current.reload_now()).await;
    }

    /// Whether a check of the files is due. A caller that gets true must perform it.
    fn is_due(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| {
            let mut file_state = origin.file_state.lock();
            let is_due = file_state.at.elapsed() >= POLL_INTERVAL;
            if is_due {
                file_state.at = Instant::now();
            }
            is_due
        })
    }

    fn reload_now(&self) {
        let Some(Origin { options, make, file_state }) = &self.origin else { return };
        let files = Files::read(options);
        let mut file_state = file_state.lock();
        if file_state.files == files {
            return;
        }
        file_state.files = files;
        match make(options) {
            Ok(config) => {
                self.config.store(Arc::new(config));
                file_state.expiries = expiry::read(options);
                tracing::info!("reloaded TLS keys and certificates for new connections");
            }
            Err(error) => {
                tracing::error!(%error, "cannot reload TLS keys and certificates; keeping the previous ones");
            }
        }
    }
}

impl<C: Send + Sync + 'static> Loaded for Current<C> {
    fn expiries(&self) -> CertificateExpiries {
        if self.is_due() {
            self.reload_now();
        }
        self.origin.as_ref().map(|origin| origin.file_state.lock().expiries.clone()).unwrap_or_default()
    }
}
