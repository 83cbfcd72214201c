//! Removes from a listing the keys that `object_store` cannot represent, such as `a//b`. It would fail the whole page for one
//! of them. Only other programs create such objects.
use bytes::Bytes;
use hyper::Method;
use object_store::path::Path;
use quick_xml::Reader;
use quick_xml::events::Event;
use reqwest::Url;

/// An element `Contents` of S3 and Google Cloud Storage, or `Blob` of Azure.
#[derive(serde::Deserialize)]
struct Object {
    #[serde(rename = "Key", alias = "Name")]
    key: String,
}

pub(super) fn is_listing(method: &Method, url: &Url) -> bool {
    method == Method::GET
        && url.query_pairs().any(|(name, value)| name == "list-type" || (name == "comp" && value == "list"))
}

/// What cannot be parsed is kept, so that the listing fails instead of missing an object.
pub(super) fn without_invalid_keys(page: Bytes) -> Bytes {
    str::from_utf8(&page).ok().and_then(filter).map_or(page, Bytes::from)
}

fn filter(page: &str) -> Option<String> {
    // The reader's positions do not count the byte order mark that Azure sends.
    let page = page.trim_start_matches('\u{feff}');
    let (mut reader, mut kept) = (Reader::from_str(page), String::with_capacity(page.len()));
    loop {
        let start = reader.buffer_position() as usize;
        let is_object = match reader.read_event().ok()? {
            Event::Eof => return Some(kept),
            Event::Start(tag) if ["Contents", "Blob"].contains(&tag.name().0) => {
                reader.read_to_end(tag.name()).ok()?;
                true
            }
            _ => false,
        };
        let text = page.get(start..reader.buffer_position() as usize)?;
        if !(is_object && quick_xml::de::from_str(text).is_ok_and(|it: Object| Path::parse(it.key).is_err()))
        {
            kept.push_str(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_with_invalid_keys_are_removed() {
        for (object, name, mark) in [("Contents", "Key", ""), ("Blob", "Name", "\u{feff}")] {
            let page = |keys: &[&str]| {
                let objects = keys
                    .iter()
                    .map(|key| format!("<{object}><{name}>{key}</{name}><Size>1</Size></{object}>"));
                format!("<Result>\n {}\n<Next>a//b&amp;</Next></Result>", objects.collect::<String>())
            };
            let listed = page(&["a//b", "a/b", "a/../b", "a&#39;s/", "a/b&#xD;", "a/b&#10;", "a/&#x1;"]);
            assert_eq!(without_invalid_keys(format!("{mark}{listed}").into()), page(&["a/b", "a&#39;s/"]));
        }
    }
}
