//! The validation of a start without the start, for `config check` and `import --check`.
//!
//! Invariant: it opens no port, contacts no server and writes nothing, so another server can be running on the same configuration.
use base::{Mutex, SystemDisk};
use commands::ConfigReport;
use config::wiring;
use rustix::fs::Access;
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
        Err(errors) => return (ConfigReport { errors: texts(&errors), ..ConfigReport::default() }, None),
    };
    let notes = config.port_notes.clone();
    let warnings =
        Arc::new(Mutex::new([texts(&config.warnings), texts(&config.directory_warnings)].concat()));
    let collector = tracing_subscriber::registry().with(WarningCollector(warnings.clone()));
    let (errors, settings) = tracing::subscriber::with_default(collector, || {
        let tls = config.check_tls();
        let mut errors = texts(&tls);
        errors.extend(config.check_empty_start(&SystemDisk).err());
        let settings = wiring::settings(config);
        errors.extend(port_conflicts(&settings));
        errors.extend(crate::sql::Listener::of(&settings).err());
        let more = texts(&node::check_authentication(&SystemDisk, &settings));
        // Connections between nodes load the same stores again.
        errors
            .extend(more.into_iter().filter(|error| !tls.iter().any(|known| error.contains(&known.reason))));
        (errors, settings)
    });
    let warnings = std::mem::take(&mut *warnings.lock());
    (ConfigReport { errors, warnings, notes }, Some(settings))
}

/// `config check`, which also validates the data directories. `import --check` does that in its dry run.
pub(crate) fn config(given: &commands::Check) -> ConfigReport {
    let (mut report, settings) = run(&given.files, &given.overrides);
    let Some(settings) = settings else { return report };
    report.warnings.extend(weak_durability(&settings));
    let mut dirs: Vec<_> = [&settings.ensemble.dir]
        .into_iter()
        .chain(&settings.log_dirs)
        .map(|it| config::absolute(it))
        .collect();
    dirs.dedup();
    let mut are_accessible = true;
    for dir in &dirs {
        let Some(existing) = dir.ancestors().find(|it| it.symlink_metadata().is_ok()) else { continue };
        let (dir, name) = (dir.display(), existing.display());
        if !existing.is_dir() {
            report.errors.push(format!("cannot use the data directory {dir}: {name} is not a directory"));
        } else if let Err(error) = rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK) {
            // The node may run as another user.
            report.warnings.push(format!("the data directory {dir} is not checked, and this user cannot start a node on it: {name}: {error}"));
        } else {
            continue;
        }
        are_accessible = false;
    }
    if are_accessible {
        report.errors.extend(node::check_directories(&SystemDisk, &settings).err().map(|it| it.to_string()));
    }
    report
}

/// The settings with which one disk or a power loss can destroy acknowledged records.
fn weak_durability(settings: &node::Settings) -> Vec<String> {
    let number = |key: &str| settings.broker.file_value(key)?.trim().parse::<i64>().ok();
    let mut found = Vec::new();
    if !settings.is_standalone() {
        let keys = [
            ("default.replication.factor", "new topics that request no replication factor"),
            ("offsets.topic.replication.factor", "__consumer_offsets and _schemas"),
            ("transaction.state.log.replication.factor", "__transaction_state"),
            ("share.coordinator.state.topic.replication.factor", "__share_group_state"),
            ("min.insync.replicas", "topics whose other replicas are out of sync"),
        ];
        let weak = keys.into_iter().filter(|(key, _)| number(key) == Some(1));
        found.extend(
            weak.map(|(key, topics)| (key, format!("the loss of one disk destroys records of {topics}"))),
        );
    }
    let (messages, ms) = ("log.flush.interval.messages", "log.flush.interval.ms");
    if number(messages) != Some(1) {
        let risk = "a power loss destroys recent records of topics without flush.messages=1";
        let deferring = [messages, ms].into_iter().filter(|key| number(key).is_some());
        found.extend(deferring.map(|key| (key, risk.to_owned())));
    }
    let warning = |(key, risk): (&str, String)| {
        let value = number(key).unwrap_or_default();
        format!("with {key}={value}, {risk}; remove the key. `zoolog status` names the existing topics")
    };
    found.into_iter().map(warning).collect()
}

/// The configured ports that two listeners would bind. A default port that is in use does not stop a start.
fn port_conflicts(settings: &node::Settings) -> Vec<String> {
    let listeners = settings.broker.listeners.iter().skip(settings.kafka_port_is_default.into());
    let mut ports: Vec<_> =
        listeners.map(|it| (format!("the listener {}", it.name), &it.host, it.port)).collect();
    if let Some(config) = &settings.zookeeper {
        if config.has_client_port && !settings.zookeeper_port_is_default {
            ports.push(("clientPort".to_owned(), &config.client_port_address, config.client_port));
        }
        ports.extend(
            config.secure_port.iter().map(|it| ("secureClientPort".to_owned(), &it.address, it.port)),
        );
    }
    for config in settings.admin.iter().filter(|it| !it.is_default) {
        let key = if config.is_for_metrics { "metricsProvider.httpPort" } else { "admin.serverPort" };
        ports.push((key.to_owned(), &config.host, config.port));
    }
    let conflicts = ports.iter().enumerate().filter_map(|(index, (name, host, port))| {
        let overlaps = |other: &Option<String>| host.is_none() || other.is_none() || *host == other;
        let (first, ..) = ports[..index].iter().find(|it| *port != 0 && it.2 == *port && overlaps(it.1))?;
        Some(format!("{first} and {name} both use port {port}; change one of them"))
    });
    conflicts.collect()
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
