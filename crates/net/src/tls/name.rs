//! Formats a certificate's subject as Java does for RFC 2253. Mapping rules and ACLs match exactly that text, so its quirks are
//! preserved.
use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The attributes that have a keyword; others are written as an OID.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// The characters that are escaped with a backslash in any position.
const ESCAPED: &str = ",=+<>#;\"\\";

/// The subject of a certificate, most specific RDN first; `None` if it is not a certificate.
pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(written(certificate.subject()))
}

pub(super) fn written(name: &X509Name<'_>) -> String {
    let parts: Vec<String> =
        name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

/// A distinguished name for comparison: the sorted OIDs and values of each RDN, starting at the root.
pub(super) type CanonicalName = Vec<Vec<(Vec<u8>, Vec<u8>)>>;

/// Removes differences in string type, case and spacing (RFC 5280, 7.1).
pub(super) fn canonical(name: &X509Name<'_>) -> CanonicalName {
    let pair = |attribute: &AttributeTypeAndValue<'_>| {
        let value = attribute.attr_value();
        let value = match std::str::from_utf8(value.as_bytes()) {
            Ok(text) if is_text(value.tag()) => {
                text.split_ascii_whitespace().collect::<Vec<_>>().join(" ").to_lowercase().into_bytes()
            }
            _ => value.as_bytes().to_vec(),
        };
        (attribute.attr_type().as_bytes().to_vec(), value)
    };
    let mut parts: CanonicalName = name.iter_rdn().map(|part| part.iter().map(pair).collect()).collect();
    parts.iter_mut().for_each(|part| part.sort());
    parts
}

/// The types that Java writes as text. UniversalString is not among them.
fn is_text(tag: Tag) -> bool {
    matches!(
        tag,
        Tag::PrintableString
            | Tag::Utf8String
            | Tag::TeletexString
            | Tag::Ia5String
            | Tag::GeneralString
            | Tag::BmpString
    )
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    match KEYWORDS.iter().find(|(known, _)| *known == number) {
        Some((_, keyword)) if is_text(value.tag()) => {
            format!("{keyword}={}", escaped(&String::from_utf8_lossy(value.as_bytes())))
        }
        keyword => {
            let name = keyword.map_or(number.as_str(), |(_, keyword)| keyword);
            format!("{name}=#{}", hex::encode(value.to_der_vec().unwrap_or_default()))
        }
    }
}

fn escaped(value: &str) -> String {
    let is_blank = |c: char| matches!(c, ' ' | '\r');
    let inner = value.trim_matches(is_blank);
    // In a value that consists only of spaces, all of them count as leading.
    let lead = value.len() - value.trim_start_matches(is_blank).len();
    let mut text = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        match c {
            '\0' => text.push_str("\\00"),
            _ => {
                if ESCAPED.contains(c) || at < lead || at >= lead + inner.len() {
                    text.push('\\');
                }
                text.push(c);
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are the output of Java 17.
    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(escaped("a=b#c+d,e;f<g>h\\i\"j/k'l"), r#"a\=b\#c\+d\,e\;f\<g\>h\\i\"j/k'l"#);
        assert_eq!(escaped(" x y  "), r"\ x y\ \ ");
        assert_eq!(escaped("  "), r"\ \ ");
        assert_eq!(escaped("a\0b"), r"a\00b");
        assert_eq!(escaped("München"), "München");
        assert_eq!(escaped(""), "");
    }
}
