//! The tables in the manual that are generated from the code.
//!
//! Invariant: the text between the marker lines of these pages matches the code's tables exactly. The rest of each page is not
//! generated.
use settings::{ConfigDef, ConfigType, Effect, Listing, Section, UpdateMode, Validator};
use std::fmt::Write as _;
use std::path::Path;

/// The environment variable that regenerates the pages.
const WRITE: &str = "ZOOLOG_WRITE_DOCS";

/// Compares the text between two marker lines of a page with the expected text, or writes it.
fn check(page: &str, marker: &str, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{page}: {error}"));
    let (begin, end) = (format!("<!-- {marker}: begin -->\n"), format!("<!-- {marker}: end -->"));
    let (before, rest) = text.split_once(&begin).unwrap_or_else(|| panic!("{page} has no line {begin}"));
    let (current, after) = rest.split_once(&end).unwrap_or_else(|| panic!("{page} has no line {end}"));
    if current == expected {
        return;
    }
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, [before, &begin, expected, &end, after].concat())
            .expect("the page can be written");
        return;
    }
    panic!("{page} is out of date. Regenerate it with: {WRITE}=1 cargo test -p zoolog --test docs");
}

#[test]
fn the_page_of_settings_has_every_key() {
    let mut text = String::new();
    let parts = [
        ("ZooKeeper settings", settings::ZOOKEEPER_SECTIONS, false),
        ("Kafka broker settings", settings::BROKER_SECTIONS, true),
        ("Kafka topic settings", settings::TOPIC_SECTIONS, false),
        ("Kafka group settings", settings::GROUP_SECTIONS, false),
    ];
    for (title, sections, with_change) in parts {
        writeln!(text, "\n## {title}").expect("text");
        for section in sections {
            if sections.len() > 1 {
                writeln!(text, "\n### {}", section.title).expect("text");
            }
            text += &table(section, with_change);
        }
    }
    check("docs/operating/settings.md", "settings", &text);
}

/// The keys of a section, starting with those that have an effect.
fn table(section: &Section, with_change: bool) -> String {
    let mut rows: Vec<&ConfigDef> = section.tables.iter().copied().flatten().collect();
    rows.sort_by_key(|row| (!row.effect.acts(), row.name.to_ascii_lowercase()));
    let (change, line) = if with_change { (" Update mode |", "---|") } else { ("", "") };
    let mut text = format!("\n| Key | Default | Values |{change} Description |\n|---|---|---|{line}---|\n");
    for row in rows {
        let change = if with_change { format!(" {} |", change_of(row)) } else { String::new() };
        let (default, values, effect) = (default_of(row), values_of(row), effect_of(row, with_change));
        writeln!(text, "| `{}` | {default} | {values} |{change} {effect} |", row.name).expect("text");
    }
    text
}

fn default_of(row: &ConfigDef) -> String {
    match row.default {
        None => "none".to_owned(),
        Some("") => "empty".to_owned(),
        Some(default) => format!("`{}`", default.replace(',', ", ")),
    }
}

fn values_of(row: &ConfigDef) -> String {
    let code = |texts: &[&str]| texts.iter().map(|text| format!("`{text}`")).collect::<Vec<_>>().join(", ");
    match row.validator {
        Validator::AtLeast(min) => format!("at least {min}"),
        Validator::RaisedTo(min) => format!("at least {min}; lower values are raised"),
        Validator::Between(min, max) if min == max => min.to_string(),
        Validator::Between(min, max) => format!("{min} to {max}"),
        Validator::BetweenOr(min, max, other) => format!("{min} to {max}, {other}"),
        Validator::BetweenReal(min, max) => format!("{min} to {max}"),
        Validator::OneOf(texts) | Validator::OneOfIgnoringCase(texts) => code(texts),
        Validator::ListOf(rule) if !rule.elements.is_empty() => format!("list of {}", code(rule.elements)),
        Validator::QuorumVoters => "list of `id@host:port`".to_owned(),
        Validator::QuorumServers => "list of `host:port`".to_owned(),
        Validator::ThrottledReplicas => "list of `partition:broker`, or `*`".to_owned(),
        Validator::ShareOffsetReset => "`latest`, `earliest`, `by_duration:…`".to_owned(),
        Validator::Any | Validator::NonEmptyText | Validator::ListOf(_) => match row.config_type {
            ConfigType::Boolean => "`true`, `false`",
            ConfigType::Int | ConfigType::Short | ConfigType::Long => "integer",
            ConfigType::Double => "number",
            ConfigType::List => "list",
            ConfigType::Class => "class",
            ConfigType::Password => "secret",
            ConfigType::String => "text",
        }
        .to_owned(),
    }
}

fn change_of(row: &ConfigDef) -> &'static str {
    match row.update_mode {
        UpdateMode::PerBroker if settings::is_live(row) => "dynamic, per broker",
        UpdateMode::ClusterWide if settings::is_live(row) => "dynamic",
        _ if settings::DEFERRED.contains(&row.name) => "deferred",
        _ => "restart",
    }
}

fn effect_of(row: &ConfigDef, of_brokers: bool) -> String {
    let own = settings::DEFAULTS_OF_OUR_OWN.iter().find(|own| of_brokers && own.name == row.name);
    let own = own.map(|own| match own.kafka {
        Some(kafka) => format!(" Kafka's default is `{kafka}`, but {}.", own.reason),
        None => format!(" Kafka has no default, but {}.", own.reason),
    });
    let condition = if row.name.starts_with("ssl.") { " with TLS" } else { "" };
    let text = match row.effect {
        Effect::Acts => row.documentation.to_owned(),
        Effect::Differs(difference) => format!("{} {difference}", row.documentation),
        Effect::Nothing(reason) => format!("**No effect**: {reason}."),
        Effect::Only(values, reason) => {
            let values = values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(" or ");
            format!("**No effect**, always behaves as {values}: {reason}.")
        }
        Effect::RefusedUnless(values, reason) => {
            format!("**Rejected**{condition} unless `{}`: {reason}.", values.join("` or `"))
        }
        Effect::Refused(reason) => format!("**Rejected**{condition}: {reason}."),
    };
    let internal = if row.listing == Listing::WhenSet && of_brokers && row.effect.acts() {
        " DescribeConfigs shows it only if it is set."
    } else {
        ""
    };
    [text, own.unwrap_or_default(), internal.to_owned()]
        .concat()
        .replace('|', "\\|")
        .replace("__znodes", "`__znodes`")
}

#[test]
fn the_pages_of_compatibility_list_what_is_served() {
    let mut apis = "\n| Key | API | Versions |\n|---|---|---|\n".to_owned();
    for api in kafka::served_apis() {
        writeln!(apis, "| {} | {} | {} |", api.key(), api.name(), api.versions()).expect("text");
    }
    check("docs/compatibility/kafka.md", "served", &apis);
    let mut requests = "\n| Opcode | Request |\n|---|---|\n".to_owned();
    for (code, name) in zookeeper::served_requests() {
        writeln!(requests, "| {code} | {name} |").expect("text");
    }
    requests += "\n| Four-letter command | Response |\n|---|---|\n";
    for (word, response) in zookeeper::four_letter_commands() {
        writeln!(requests, "| `{word}` | {response} |").expect("text");
    }
    check("docs/compatibility/zookeeper.md", "served", &requests);
}
