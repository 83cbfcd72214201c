//! Passwords, which are never printed and are compared in constant time.

use std::collections::BTreeMap;
use std::fmt;

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// A password or another secret text.
#[derive(Clone, Default)]
pub struct Secret(Box<str>);

impl Secret {
    /// The plain text of the secret.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether it is this text. The hashes are compared, so that not even its length can be measured.
    pub fn is(&self, guess: &str) -> bool {
        Sha256::digest(self.0.as_bytes()).ct_eq(&Sha256::digest(guess)).into()
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.is(&other.0)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        Secret(text.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Users with their passwords, as a login module of JAAS lists them.
#[derive(Clone, Debug, Default)]
pub struct Passwords(BTreeMap<String, Secret>);

impl Passwords {
    /// The password of a user.
    pub fn get(&self, user: &str) -> Option<&Secret> {
        self.0.get(user)
    }

    /// Whether there is this user with this password. An unknown user takes as long as a wrong password.
    pub fn fit(&self, user: &str, password: &str) -> bool {
        let placeholder = Secret::default();
        let known = self.0.get(user);
        known.unwrap_or(&placeholder).is(password) & known.is_some()
    }

    /// Adds users. Their passwords replace earlier ones.
    pub fn merge(&mut self, other: Passwords) {
        self.0.extend(other.0);
    }

    /// The names of all users.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl<U: Into<String>> FromIterator<(U, Secret)> for Passwords {
    fn from_iter<T: IntoIterator<Item = (U, Secret)>>(users: T) -> Passwords {
        Passwords(users.into_iter().map(|(user, password)| (user.into(), password)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_password_matches_and_it_is_never_printed() {
        let users: Passwords =
            [("ann", Secret::from("pw-1")), ("bob", Secret::from(""))].into_iter().collect();
        assert!(users.fit("ann", "pw-1") && users.fit("bob", ""));
        for (user, password) in
            [("ann", "pw-2"), ("ann", "pw"), ("ann", ""), ("Ann", "pw-1"), ("carl", ""), ("", "")]
        {
            assert!(!users.fit(user, password), "{user}:{password}");
        }
        assert_eq!(users.users().collect::<Vec<_>>(), ["ann", "bob"]);
        assert_eq!(format!("{users:?}"), r#"Passwords({"ann": [hidden], "bob": [hidden]})"#);
    }
}
