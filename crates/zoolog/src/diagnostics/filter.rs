//! The log filter from `--log-level` and `RUST_LOG`.
//!
//! Invariant: no mistake silences the node. An invalid flag is rejected. An invalid variable only gets a warning, because it may
//! be meant for other programs.
use super::{audit, logger_names};
use tracing_subscriber::filter::{LevelFilter, Targets};

const ADVICE: &str = "use error, warn, info, debug, trace, or a list such as info,broker=debug";

/// A log filter, and any warning about it.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) targets: Targets,
    pub(crate) warning: Option<String>,
}

impl Filter {
    pub(crate) fn choose(flag: Option<&str>, variable: Option<&str>) -> Result<Filter, String> {
        let (source, text) = match (flag, variable.filter(|text| !text.is_empty())) {
            (Some(text), _) => ("--log-level", text),
            (None, text) => ("RUST_LOG", text.unwrap_or("info")),
        };
        let mut targets: Targets =
            text.parse().map_err(|error| format!("{source} {text}: {error}; {ADVICE}"))?;
        let Some(unknown) = targets.iter().map(|(part, _)| part.to_owned()).find(|part| !is_part(part))
        else {
            return Ok(Filter { targets, warning: None });
        };
        let warning = format!("{source} {text}: {unknown} is neither a log level nor a module; {ADVICE}");
        if flag.is_some() && text.split(',').any(|word| word == unknown) {
            return Err(warning);
        }
        if targets.default_level().is_none() {
            targets = targets.with_default(LevelFilter::INFO);
        }
        Ok(Filter { targets, warning: Some(warning) })
    }
}

fn is_part(target: &str) -> bool {
    let part = target.split("::").next().unwrap_or(target);
    logger_names().any(|name| name == part) || audit::TARGETS.contains(&target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_mistake_silences_the_node() {
        for wrong in ["debg", "warning", "info,brokr", "x=y=z", "broker=loud"] {
            assert!(
                Filter::choose(Some(wrong), None).expect_err("it is refused").contains(ADVICE),
                "{wrong}"
            );
        }
        for (flag, variable) in
            [(Some("brokr=debug"), None), (None, Some("other")), (None, Some("other=debug"))]
        {
            let filter = Filter::choose(flag, variable).expect("it is taken");
            assert!(filter.warning.is_some() && filter.targets.would_enable("node", &tracing::Level::INFO));
        }
    }

    #[test]
    fn the_flag_takes_precedence_over_the_variable() {
        let level =
            |flag, variable| Filter::choose(flag, variable).expect("it is taken").targets.default_level();
        assert_eq!(level(Some("WARN,broker::group=debug"), Some("debug")), Some(LevelFilter::WARN));
        assert_eq!(
            (level(None, Some("debug")), level(None, Some(""))),
            (Some(LevelFilter::DEBUG), Some(LevelFilter::INFO))
        );
    }
}
