//! Removes from a listing the keys that `object_store` cannot represent, such as `a//b`. It would fail the whole page for one
//! of them. Only other programs create such objects.
use bytes::Bytes;
use hyper::Method;
use object_store::path::Path;
use reqwest::Url;

/// The element of an object and of its key: for S3 and Google Cloud Storage, and for Azure.
const ELEMENTS: [[&str; 4]; 2] =
    [["<Contents>", "</Contents>", "<Key>", "</Key>"], ["<Blob>", "</Blob>", "<Name>", "</Name>"]];

pub(super) fn is_listing(method: &Method, url: &Url) -> bool {
    method == Method::GET
        && url.query_pairs().any(|(name, value)| name == "list-type" || (name == "comp" && value == "list"))
}

pub(super) fn without_invalid_keys(page: Bytes) -> Bytes {
    let Ok(text) = str::from_utf8(&page) else { return page };
    let Some([open, close, key_open, key_close]) = ELEMENTS.into_iter().find(|it| text.contains(it[0]))
    else {
        return page;
    };
    let (mut kept, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once(open)
        && let Some((object, after)) = after.split_once(close)
    {
        kept.push_str(before);
        let key = object.split_once(key_open).and_then(|(_, it)| it.split_once(key_close));
        if key.is_none_or(|(key, _)| is_valid(key)) {
            kept.extend([open, object, close]);
        }
        rest = after;
    }
    (kept + rest).into()
}

/// `key` is XML text, in which a control character can be a numeric reference.
fn is_valid(key: &str) -> bool {
    let is_control = |reference: &str| {
        let digits = reference.split(';').next().unwrap_or_default();
        let code =
            digits.strip_prefix('x').map_or_else(|| digits.parse(), |hex| u32::from_str_radix(hex, 16));
        code.ok().and_then(char::from_u32).is_some_and(|it| it.is_ascii_control())
    };
    Path::parse(key).is_ok() && !key.split("&#").skip(1).any(is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_with_invalid_keys_are_removed() {
        for [open, close, key_open, key_close] in ELEMENTS {
            let page = |keys: &[&str]| {
                let objects =
                    keys.iter().map(|key| format!("{open}{key_open}{key}{key_close}<Size>1</Size>{close}"));
                Bytes::from(format!("<Result>{}<Next>a//b</Next></Result>", objects.collect::<String>()))
            };
            let listed = page(&["a//b", "a/b", "a/../b", "a&#39;s/", "a/b&#xD;", "a/b&#10;"]);
            assert_eq!(without_invalid_keys(listed), page(&["a/b", "a&#39;s/"]));
        }
    }
}
