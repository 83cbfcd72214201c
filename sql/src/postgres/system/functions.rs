//! The functions that clients call in queries of the catalog.
use super::PG_CATALOG;
use super::select::unsupported;
use super::tables::System;
use crate::postgres::types;
use crate::postgres::value::Value;
use crate::query::SCHEMA;
use anyhow::{Context as _, Result, bail};

/// The functions that make a query without FROM one of the catalog.
pub(super) const OF_SESSION: &str = "version current_schema current_schemas current_database current_catalog current_user session_user \
                                     current_role current_setting pg_is_in_recovery to_regclass to_regtype";

/// The parts of a qualified name, which keep their case as in our dialect.
fn name_parts(text: &str) -> Vec<String> {
    let (mut parts, mut is_quoted, mut previous) = (vec![String::new()], false, ' ');
    for next in text.trim().chars() {
        is_quoted ^= next == '"';
        match next {
            '.' if !is_quoted => parts.push(String::new()),
            '"' if !(is_quoted && previous == '"') => {}
            other => parts.last_mut().into_iter().for_each(|it| it.push(other)),
        }
        previous = next;
    }
    parts
}

fn quote(name: &str) -> String {
    let is_plain = !name.starts_with(|it: char| it.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_')
        && ![
            "", "user", "order", "group", "from", "to", "end", "limit", "table", "select", "where", "case",
            "all", "default",
        ]
        .contains(&name);
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

fn texts<'a>(all: impl IntoIterator<Item = &'a str>) -> Value {
    Value::Array(all.into_iter().map(Value::from).collect())
}

pub(super) fn call(name: &str, given: &[Value], system: &System<'_>) -> Result<Value> {
    let client = system.client;
    Ok(match (name, given) {
        ("version", []) => {
            let version = client.settings.get("server_version").unwrap_or_default();
            Value::Text(format!("PostgreSQL {version} (Zoolog {})", env!("CARGO_PKG_VERSION")))
        }
        ("current_schema", []) => SCHEMA.into(),
        ("current_schemas", [Value::Bool(true)]) => texts([PG_CATALOG, SCHEMA]),
        ("current_schemas", [_]) => texts([SCHEMA]),
        ("current_database" | "current_catalog", []) => client.database.as_str().into(),
        ("user" | "current_user" | "session_user" | "current_role", []) | ("pg_get_userbyid", [_]) => {
            client.user.as_str().into()
        }
        ("pg_is_in_recovery", []) => Value::Bool(false),
        ("coalesce", _) => given.iter().find(|it| **it != Value::Null).cloned().unwrap_or(Value::Null),
        ("nullif", [one, other]) => {
            if one == other {
                Value::Null
            } else {
                one.clone()
            }
        }
        ("concat", _) => Value::Text(given.iter().filter_map(Value::string).collect()),
        // The other functions are NULL if their first argument is.
        (_, [Value::Null, ..]) => Value::Null,
        ("current_setting", [Value::Text(setting), rest @ ..]) => match client.settings.get(setting) {
            None if rest == [Value::Bool(true)] => Value::Null,
            found => {
                found.with_context(|| format!("unrecognized configuration parameter \"{setting}\""))?.into()
            }
        },
        // The cluster checks permissions when a query runs.
        _ if name.ends_with("_is_visible") || (name.starts_with("has_") && name.ends_with("_privilege")) => {
            Value::Bool(true)
        }
        (
            "obj_description"
            | "col_description"
            | "shobj_description"
            | "pg_table_size"
            | "pg_total_relation_size"
            | "pg_relation_size",
            _,
        ) => Value::Null,
        ("pg_encoding_to_char", [_]) => "UTF8".into(),
        ("format_type", [oid, modifier]) => {
            let (oid, modifier) = (oid.whole()?.unwrap_or(0) as u32, modifier.whole()?.unwrap_or(-1) as i32);
            types::title(oid, modifier).map_or("???".into(), Value::Text)
        }
        ("pg_get_viewdef", [oid, ..]) => {
            let oid = oid.whole()?;
            system
                .relations()?
                .iter()
                .find(|it| Some(it.oid) == oid)
                .and_then(|it| it.view.as_deref())
                .map_or(Value::Null, Value::from)
        }
        ("to_regclass", [Value::Text(name)]) => {
            let name = name_parts(name).pop();
            system
                .relations()?
                .iter()
                .find(|it| Some(&it.name) == name.as_ref())
                .map_or(Value::Null, |it| Value::Int(it.oid))
        }
        ("to_regtype", [Value::Text(name)]) => types::ALL
            .iter()
            .find(|it| it.name == name || it.title == name)
            .map_or(Value::Null, |it| Value::Int(it.oid.into())),
        ("quote_ident", [Value::Text(name)]) => Value::Text(quote(name)),
        ("parse_ident", [Value::Text(name)]) => texts(name_parts(name).iter().map(String::as_str)),
        ("lower", [Value::Text(text)]) => Value::Text(text.to_lowercase()),
        ("upper", [Value::Text(text)]) => Value::Text(text.to_uppercase()),
        ("length", [Value::Text(text)]) => Value::Int(text.chars().count() as i64),
        ("replace", [Value::Text(text), Value::Text(from), Value::Text(to)]) => {
            Value::Text(text.replace(from, to))
        }
        ("string_to_array", [Value::Text(text), Value::Text(separator)]) => {
            texts(text.split(separator.as_str()))
        }
        ("array_to_string", [array, Value::Text(separator)]) => {
            Value::Text(array.items().iter().filter_map(Value::string).collect::<Vec<_>>().join(separator))
        }
        ("array_length" | "array_upper" | "array_lower", [array, _]) => match array.items().len() {
            0 => Value::Null,
            length => Value::Int(if name == "array_lower" { 1 } else { length as i64 }),
        },
        _ => bail!(unsupported(format!("the function {name} with these arguments"))),
    })
}
