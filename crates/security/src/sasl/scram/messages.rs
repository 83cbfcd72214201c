//! Reads what a client sends first, and the names in it.

use super::ScramMechanism;
use crate::sasl::SaslError;

/// A client's first message: `n,[a=authzid],n=user,r=nonce[,extensions]`.
pub(super) struct ClientFirst<'a> {
    /// Everything up to the second comma, which the client's last message repeats.
    pub(super) gs2_header: &'a str,
    /// The rest, which is signed.
    pub(super) bare: &'a str,
    /// Empty if there is none.
    pub(super) authorization_id: String,
    /// The user, or the id of a delegation token.
    pub(super) name: String,
    pub(super) nonce: &'a str,
    /// Whether Kafka's extension `tokenauth=true` marks the name as a delegation token ID.
    pub(super) is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(mechanism: ScramMechanism, message: &'a str) -> Result<ClientFirst<'a>, SaslError> {
        let malformed = |reason| SaslError::Malformed { mechanism: mechanism.name(), reason };
        let (binding, rest) = message.split_once(',').ok_or_else(|| malformed("it has no header"))?;
        // Clients send `y` if they support TLS channel binding but saw no such mechanism offered.
        if !matches!(binding, "n" | "y") {
            return Err(malformed("channel binding is not offered"));
        }
        let (id, bare) = rest.split_once(',').ok_or_else(|| malformed("it has no header"))?;
        let name_of =
            |text: &str| sasl_name(text).ok_or_else(|| malformed("a name is empty or badly escaped"));
        let authorization_id = match id.strip_prefix("a=") {
            Some(id) => name_of(id)?,
            None if id.is_empty() => String::new(),
            None => return Err(malformed("its header is wrong")),
        };
        let mut attributes = bare.split(',');
        let mut next = |name: &str| attributes.next().and_then(|attribute| attribute.strip_prefix(name));
        let name = name_of(next("n=").ok_or_else(|| malformed("the user is missing"))?)?;
        let nonce =
            next("r=").filter(|nonce| is_nonce(nonce)).ok_or_else(|| malformed("the nonce is missing"))?;
        let mut is_token = false;
        for extension in attributes {
            let (key, value) = extension.split_once('=').ok_or_else(|| malformed("an extension has no ="))?;
            if key == "tokenauth" {
                is_token = value.eq_ignore_ascii_case("true");
            }
        }
        let gs2_header = &message[..message.len() - bare.len()];
        Ok(ClientFirst { gs2_header, bare, authorization_id, name, nonce, is_token })
    }
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A name out of a message, where `=2C` is a comma and `=3D` is `=`.
pub(in crate::sasl) fn sasl_name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = part
            .strip_prefix("2C")
            .map(|rest| (',', rest))
            .or_else(|| Some(('=', part.strip_prefix("3D")?)))?;
        name.push(sign);
        name.push_str(rest);
    }
    (!name.is_empty()).then_some(name)
}

/// A name as it is written into a message.
pub(super) fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_escaping_round_trips() {
        for (name, text) in [("ann", "ann"), ("a=b,c", "a=3Db=2Cc"), ("=2C", "=3D2C"), ("ä,", "ä=2C")] {
            assert_eq!(escaped(name), text);
            assert_eq!(sasl_name(text).as_deref(), Some(name));
        }
        for bad in ["", "a=b", "a=", "=2c", "a=3"] {
            assert_eq!(sasl_name(bad), None, "{bad}");
        }
    }
}
