//! The server log on standard error. `--log-level` sets the initial level, which an operator can change over the Kafka protocol.
//!
//! Audit lines include their target, so that they can be filtered.
mod audit;
mod escape;
mod filter;
mod json;

pub(crate) use audit::finish;
pub(crate) use filter::Filter;

use kafka::loggers::{self, Level, Levels};
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::OnceLock;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The loggers that have a level: the crates, and the authorizer log under Kafka's name for it.
const PARTS: [&str; 18] = [
    "admin",
    "base",
    "broker",
    "controller",
    "coordinators",
    "ensemble",
    "history",
    "kafka",
    "kafka.authorizer.logger",
    "log",
    "net",
    "node",
    "peers",
    "quorum",
    "takeover",
    "tree",
    "zookeeper",
    "zoolog",
];

/// The format of the log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

fn is_json() -> bool {
    FORMAT.get() == Some(&LogFormat::Json)
}

/// Prints why the process exits, at any log level. Further reasons follow the first on lines that begin with `zoolog: `.
pub(crate) fn fatal(reasons: &str) {
    match is_json() {
        true => reasons.split("\nzoolog: ").for_each(|reason| eprintln!("{}", json::error("zoolog", reason))),
        false => eprintln!("zoolog: {reasons}"),
    }
}

/// The names that `--log-level` and the `BROKER_LOGGER` resource accept.
fn logger_names() -> impl Iterator<Item = &'static str> {
    let aliases = loggers::ALIASES.into_iter().map(|(name, _)| name);
    PARTS.into_iter().chain(aliases.filter(|name| name.contains('.')))
}

fn with_aliases(filter: &Targets) -> Targets {
    without_bucket_retries(filter.clone().with_targets(loggers::with_aliases(filter.iter())))
}

/// The client of the bucket logs each retry at INFO. The broker logs the failures itself, at a limited rate.
fn without_bucket_retries(filter: Targets) -> Targets {
    match filter.default_level() {
        Some(LevelFilter::INFO) => filter.with_target("object_store", LevelFilter::WARN),
        _ => filter,
    }
}

/// Starts logging.
pub(crate) fn start(Filter { targets: filter, warning }: Filter, format: LogFormat) {
    if *FORMAT.get_or_init(|| format) == LogFormat::Json {
        std::panic::set_hook(Box::new(|panic| {
            fatal(&format!("{panic}\n{}", std::backtrace::Backtrace::capture()))
        }));
    }
    let levels = levels_of(&filter);
    let (filter, handle) = reload::Layer::new(with_aliases(&filter));
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(escape::EscapedFields)
        .event_format(Lines { of_parts: Format::default().with_target(false), of_audit: Format::default() })
        .with_writer((|| audit::Line).with_filter(is_audit).or_else(io::stderr))
        .with_ansi(commands::wants_colour(io::stderr().is_terminal()));
    tracing_subscriber::registry().with(filter).with(lines).init();
    loggers::install(levels, move |levels| {
        if let Err(error) = handle.reload(filter_of(levels)) {
            tracing::warn!(%error, "cannot change the log levels");
        }
    });
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
}

/// Enables the audit log, regardless of the other levels.
pub(crate) fn audit() {
    loggers::change(update_audit_level);
}

fn update_audit_level(levels: &mut Levels) {
    for target in audit::TARGETS {
        levels.parts.entry(target.to_owned()).or_default().get_or_insert(Level::Info);
    }
}

fn is_audit(event: &Metadata<'_>) -> bool {
    audit::TARGETS.contains(&event.target())
}

/// The line format.
struct Lines {
    of_parts: Format,
    of_audit: Format,
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if is_json() {
            return writeln!(writer, "{}", json::event(event));
        }
        let format = if is_audit(event.metadata()) { &self.of_audit } else { &self.of_parts };
        format.format_event(context, writer, event)
    }
}

fn levels_of(filter: &Targets) -> Levels {
    let given = filter.iter().map(|(part, level)| (part.to_owned(), level_of(level)));
    let parts = logger_names().map(|part| (part.to_owned(), None)).chain(given).collect();
    Levels { root: filter.default_level().and_then(level_of), parts }
}

fn filter_of(levels: &Levels) -> Targets {
    let own = levels.by_target().into_iter().map(|(target, level)| (target, filter_level(level)));
    without_bucket_retries(
        Targets::new().with_default(levels.root.map_or(LevelFilter::OFF, filter_level)).with_targets(own),
    )
}

fn level_of(filter: LevelFilter) -> Option<Level> {
    match filter {
        LevelFilter::ERROR => Some(Level::Error),
        LevelFilter::WARN => Some(Level::Warn),
        LevelFilter::INFO => Some(Level::Info),
        LevelFilter::DEBUG => Some(Level::Debug),
        LevelFilter::TRACE => Some(Level::Trace),
        _ => None,
    }
}

fn filter_level(level: Level) -> LevelFilter {
    match level {
        Level::Error => LevelFilter::ERROR,
        Level::Warn => LevelFilter::WARN,
        Level::Info => LevelFilter::INFO,
        Level::Debug => LevelFilter::DEBUG,
        Level::Trace => LevelFilter::TRACE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_and_kafka_logger_names_cover_the_coordinators() {
        for (text, is_enabled) in [
            ("warn,broker=debug", true),
            ("debug,broker=warn", false),
            ("warn,broker::groups=debug", true),
            ("warn,broker::fetch=debug", false),
            ("broker=debug,coordinators=warn", false),
            ("warn,kafka.coordinator.group=debug", true),
            ("warn,kafka.coordinator.transaction=debug", false),
        ] {
            let Filter { targets, warning } = Filter::choose(Some(text), None).expect("a valid filter");
            assert_eq!(warning, None);
            let levels = levels_of(&targets);
            for filter in [with_aliases(&targets), filter_of(&levels)] {
                assert_eq!(
                    filter.would_enable("coordinators::groups", &tracing::Level::DEBUG),
                    is_enabled,
                    "{text}"
                );
            }
            assert_eq!(levels.of("kafka.coordinator.group") == Some(Level::Debug), is_enabled, "{text}");
        }
    }

    #[test]
    fn the_audit_log_is_written_regardless_of_other_levels() {
        for (text, debugs) in [("error", false), ("off,kafka.authorizer.logger=debug", true)] {
            let mut levels = levels_of(&text.parse().expect("a good filter"));
            update_audit_level(&mut levels);
            let filter = filter_of(&levels);
            for target in audit::TARGETS {
                assert!(filter.would_enable(target, &tracing::Level::INFO), "{target} {text}");
            }
            assert_eq!(filter.would_enable("kafka.authorizer.logger", &tracing::Level::DEBUG), debugs);
            assert!(!filter.would_enable("kafka", &tracing::Level::INFO));
        }
    }

    #[test]
    fn retries_of_the_bucket_are_logged_only_at_debug() {
        for (text, is_logged) in [("info", false), ("debug", true), ("error", false)] {
            let targets: Targets = text.parse().expect("a valid filter");
            for filter in [with_aliases(&targets), filter_of(&levels_of(&targets))] {
                assert_eq!(
                    filter.would_enable("object_store::client::retry", &tracing::Level::INFO),
                    is_logged,
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn a_filter_round_trips_through_levels() {
        for text in ["info", "warn,broker=debug", "off,log=trace,kafka=error"] {
            let filter: Targets = text.parse().expect("a good filter");
            let levels = levels_of(&filter);
            for part in PARTS {
                for level in [Level::Error, Level::Warn, Level::Info, Level::Debug, Level::Trace] {
                    let is_enabled = |filter: &Targets| match level {
                        Level::Error => filter.would_enable(part, &tracing::Level::ERROR),
                        Level::Warn => filter.would_enable(part, &tracing::Level::WARN),
                        Level::Info => filter.would_enable(part, &tracing::Level::INFO),
                        Level::Debug => filter.would_enable(part, &tracing::Level::DEBUG),
                        Level::Trace => filter.would_enable(part, &tracing::Level::TRACE),
                    };
                    let is_logged = levels.of(part).is_some_and(|most| level <= most);
                    assert_eq!(
                        (is_enabled(&with_aliases(&filter)), is_enabled(&filter_of(&levels))),
                        (is_logged, is_logged),
                        "{part} {text}"
                    );
                }
            }
        }
    }
}
