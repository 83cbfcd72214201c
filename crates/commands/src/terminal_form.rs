//! The form that values have in tables on a terminal, which is the same as in the console.
//!
//! Invariants: the name of a field determines its form, so that all commands agree. JSON and piped output are never converted.
use crate::{time, units};
use serde_json::{Map, Value};

/// Adds units to sizes and durations, and prints zxids in hexadecimal.
pub(crate) fn convert(value: &Value) -> Value {
    match value {
        Value::Array(rows) => rows.iter().map(convert).collect(),
        Value::Object(fields) => {
            Value::Object(fields.iter().map(|(name, value)| field(fields, name, value)).collect())
        }
        value => value.clone(),
    }
}

fn field(row: &Map<String, Value>, name: &str, value: &Value) -> (String, Value) {
    let has = |word: &str| name.split('_').any(|it| it == word);
    let number = value.as_u64();
    let text = match name {
        "role" if value == "voter" => Some("follower".to_owned()),
        "value" => (row.get("key").and_then(Value::as_str))
            .and_then(|key| units::format_setting(key, number.or_else(|| value.as_str()?.parse().ok())?)),
        _ if name.ends_with("zxid") => number.map(|zxid| format!("{zxid:#x}")),
        _ if name.ends_with("bytes_per_second") => number.map(|rate| units::format_bytes(rate) + "/s"),
        _ if has("bytes") => number.map(units::format_bytes),
        _ if has("percent") => number.map(|share| format!("{share}%")),
        _ if has("seconds") => value.as_f64().and_then(|seconds| duration((seconds * 1000.0) as i64)),
        _ if name.ends_with("since_ms") => value.as_i64().map(time::format),
        _ if has("ms") => value.as_i64().and_then(duration),
        _ => None,
    };
    // The heading drops the unit, unless that would make it ambiguous.
    let short = ["_bytes", "_percent", "_seconds", "_ms"].iter().find_map(|unit| name.strip_suffix(unit));
    let heading = short.filter(|short| !row.contains_key(*short)).unwrap_or(name);
    (heading.to_owned(), text.map_or_else(|| convert(value), Value::from))
}

fn duration(ms: i64) -> Option<String> {
    (ms >= 0).then(|| if (1..1000).contains(&ms) { format!("{ms}ms") } else { time::format_duration(ms) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_name_of_a_field_determines_its_form() {
        let rows = json!([{"size_bytes": 1536, "role": "voter"}, {"size_bytes": null, "role": "leader"}]);
        let converted = json!([{"size": "1.5 KiB", "role": "follower"}, {"size": null, "role": "leader"}]);
        assert_eq!(
            convert(
                &json!({"mzxid": 44, "age_seconds": 90.5, "lag": 7, "lag_ms": 5, "data": "voter", "rows": rows})
            ),
            json!({"mzxid": "0x2c", "age": "1m 30s", "lag": 7, "lag_ms": "5ms", "data": "voter", "rows": converted})
        );
    }
}
