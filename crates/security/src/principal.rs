//! A Kafka identity: a type and a name, written `User:ann` (`KafkaPrincipal`).

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;

/// The type of all authenticated principals. Kafka ACLs may contain other types, which match no client.
const USER_TYPE: &str = "User";

/// A Kafka identity.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    principal_type: Box<str>,
    name: Box<str>,
}

impl Principal {
    /// `User:NAME`.
    pub fn user(name: &str) -> Principal {
        Principal { principal_type: USER_TYPE.into(), name: name.into() }
    }

    /// `User:ANONYMOUS`, the principal of unauthenticated clients.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// The type, usually `User`.
    pub fn principal_type(&self) -> &str {
        &self.principal_type
    }

    /// The name without the type.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// `User:*`, which in a Kafka ACL means every user.
    pub fn wildcard() -> Principal {
        Principal::user("*")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}

/// The text is not a valid principal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid principal {0:?}: expected type:name, such as User:ann")]
pub struct ParsePrincipalError(String);

impl FromStr for Principal {
    type Err = ParsePrincipalError;

    fn from_str(text: &str) -> Result<Principal, ParsePrincipalError> {
        let (principal_type, name) =
            text.split_once(':').ok_or_else(|| ParsePrincipalError(text.to_owned()))?;
        Ok(Principal { principal_type: principal_type.into(), name: name.into() })
    }
}

/// The value of `super.users`: principals with `;` between them, because a certificate's name has commas.
pub fn parse_super_users(text: &str) -> Result<HashSet<Principal>, ParsePrincipalError> {
    text.split(';').map(str::trim).filter(|part| !part.is_empty()).map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_a_type_and_a_name() {
        for (text, principal_type, name) in [
            ("User:ann", "User", "ann"),
            ("User:CN=ann,OU=a:b", "User", "CN=ann,OU=a:b"),
            ("Group:x", "Group", "x"),
            ("User:", "User", ""),
        ] {
            let principal: Principal = text.parse().expect("it is one");
            assert_eq!((principal.principal_type(), principal.name()), (principal_type, name));
            assert_eq!(principal.to_string(), text);
        }
        for bad in ["", "ann", "User=ann"] {
            let error = bad.parse::<Principal>().expect_err(bad).to_string();
            assert!(error.contains("User:ann") && error.contains(&format!("{bad:?}")), "{error}");
        }
    }

    #[test]
    fn super_users_have_semicolons_between_them() {
        let users = parse_super_users(" User:ann;User:CN=node-1,O=x ; ").expect("they are good");
        let wanted = HashSet::from([Principal::user("ann"), Principal::user("CN=node-1,O=x")]);
        assert_eq!(users, wanted);
        assert_eq!(parse_super_users(""), Ok(HashSet::new()));
        assert!(parse_super_users("User:ann;bob").is_err());
    }
}
