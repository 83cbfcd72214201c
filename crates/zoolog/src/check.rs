//! The validation of a start without the start, for `config check` and `import --check`.
//!
//! Invariant: it opens no port, contacts no server and writes nothing, so another server can be running on the same configuration.
use crate::{config, wiring};
use base::{Mutex, SystemDisk};
use commands::ConfigReport;
use std::fmt::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt as _};

/// Returns the errors and warnings of a start, and the node's settings if the files can be loaded.
pub(crate) fn run(
    files: &[PathBuf],
    overrides: &[(String, String)],
) -> (ConfigReport, Option<node::Settings>) {
    let config = match config::load(&SystemDisk, files, overrides, &[]) {
        Ok(config) => config,
        Err(errors) => return (ConfigReport { errors: texts(&errors), warnings: Vec::new() }, None),
    };
    let warnings = Arc::new(Mutex::new(texts(&config.warnings)));
    let collector = tracing_subscriber::registry().with(WarningCollector(warnings.clone()));
    let (errors, settings) = tracing::subscriber::with_default(collector, || {
        let tls = config.check_tls();
        let mut errors = texts(&tls);
        errors.extend(config.check_empty_start(&SystemDisk).err());
        let settings = wiring::settings(config);
        let more = texts(&node::check_authentication(&SystemDisk, &settings));
        // Connections between nodes load the same stores again.
        errors
            .extend(more.into_iter().filter(|error| !tls.iter().any(|known| error.contains(&known.reason))));
        (errors, settings)
    });
    let warnings = std::mem::take(&mut *warnings.lock());
    (ConfigReport { errors, warnings }, Some(settings))
}

pub(crate) fn texts(all: &[impl ToString]) -> Vec<String> {
    all.iter().map(ToString::to_string).collect()
}

/// Collects the warnings that a start would log.
struct WarningCollector(Arc<Mutex<Vec<String>>>);

impl<S: Subscriber> Layer<S> for WarningCollector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() > Level::WARN {
            return;
        }
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            // Writing to a string cannot fail.
            let _written = match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        self.0.lock().push(line);
    }
}
