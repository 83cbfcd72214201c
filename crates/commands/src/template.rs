//! Output templates: text with `{field}` placeholders for the fields of a command's JSON output.
use crate::record_json::get_bytes;
use serde_json::Value;

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    /// A field name and the path within its value.
    Field(String, Option<String>),
}

/// A parsed template.
#[derive(Clone, Debug)]
pub(crate) struct Template(Vec<Part>);

/// Resolves `\t`, `\n`, `\r`, `\0` and `\\` in a non-empty argument.
pub(crate) fn unescape(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("it cannot be empty".to_owned());
    }
    let resolve =
        |part: &str| part.replace("\\t", "\t").replace("\\n", "\n").replace("\\r", "\r").replace("\\0", "\0");
    Ok(text.split("\\\\").map(resolve).collect::<Vec<_>>().join("\\"))
}

impl Template {
    /// Braces around anything but a field path are literal, so a template can produce JSON.
    pub(crate) fn parse(text: &str) -> Result<Template, String> {
        let text = unescape(text)?;
        let is_path = |path: &str| path.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
        let (mut parts, mut rest) = (Vec::new(), &*text);
        while let Some((before, after)) = rest.split_once('{') {
            let Some((path, after)) = after.split_once('}').filter(|(path, _)| is_path(path)) else {
                parts.push(Part::Text(format!("{before}{{")));
                rest = after;
                continue;
            };
            let (name, inner) =
                path.split_once('.').map_or((path, None), |(name, inner)| (name, Some(inner)));
            parts.extend([
                Part::Text(before.to_owned()),
                Part::Field(name.to_owned(), inner.map(str::to_owned)),
            ]);
            rest = after;
        }
        parts.push(Part::Text(rest.to_owned()));
        match parts.iter().any(|part| matches!(part, Part::Field(..))) {
            true => Ok(Template(parts)),
            false => Err("expected fields of the JSON output in braces, such as '{key}={value}'".to_owned()),
        }
    }

    /// Fills in the fields of one row. A missing nested field is `null`, because records differ.
    pub(crate) fn render(&self, row: &Value) -> Result<Vec<u8>, String> {
        let mut line = Vec::new();
        for part in &self.0 {
            match part {
                Part::Text(text) => line.extend_from_slice(text.as_bytes()),
                Part::Field(name, inner) if name.is_empty() => line.extend(select(row, inner.as_deref())),
                Part::Field(name, inner) => {
                    line.extend(field(row, name, inner.as_deref()).ok_or_else(|| {
                        let names =
                            row.as_object().map(|it| it.keys().cloned().collect::<Vec<_>>().join(", "));
                        format!("--template: unknown field {name}; use {}", names.as_deref().unwrap_or("{}"))
                    })?)
                }
            }
        }
        Ok(line)
    }
}

fn field(object: &Value, name: &str, inner: Option<&str>) -> Option<Vec<u8>> {
    if let Some(value) = object.get(name) {
        return Some(select(value, inner));
    }
    let binary = get_bytes(object, name).ok()??;
    Some(if inner.is_none() { binary.to_vec() } else { b"null".to_vec() })
}

fn select(value: &Value, path: Option<&str>) -> Vec<u8> {
    let Some(path) = path else {
        return value.as_str().map_or_else(|| value.to_string(), str::to_owned).into_bytes();
    };
    let (name, inner) = path.split_once('.').map_or((path, None), |(name, inner)| (name, Some(inner)));
    let found = match value {
        Value::String(text) => serde_json::from_str(text).ok().map(|parsed| select(&parsed, Some(path))),
        Value::Array(items) => match name.parse::<usize>() {
            Ok(index) => items.get(index).map(|item| select(item, inner)),
            // Headers and settings are lists of keys and values, and their keys contain dots.
            Err(_) => {
                items.iter().rfind(|item| item["key"] == path).and_then(|item| field(item, "value", None))
            }
        },
        _ => field(value, name, inner),
    };
    found.unwrap_or_else(|| b"null".to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_are_found_in_rows_json_values_and_headers() {
        let row = json!({"offset": 7, "key_base64": "/w==", "value": r#"{"a":[1,"x"]}"#, "headers": [{"key": "a.b", "value": "c"}]});
        let render = |text| Template::parse(text).and_then(|it| it.render(&row));
        assert_eq!(render(r"{key}\t{value.a.1}\\n{value.b} {headers.a.b}"), Ok(b"\xff\tx\\nnull c".to_vec()));
        assert_eq!(render(r#"{"at": {offset}}"#), Ok(br#"{"at": 7}"#.to_vec()));
        assert!(render("{ofset}").is_err_and(|it| it.contains("use offset")) && render("%s").is_err());
    }
}
