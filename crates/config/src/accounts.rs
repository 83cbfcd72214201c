//! Accounts that the variables of a container define, and the JAAS text for them.
use security::Secret;

/// A user with a password.
#[derive(Clone, Debug)]
pub struct Account {
    pub name: String,
    pub password: Secret,
}

impl Account {
    pub(crate) fn new(name: &str, password: &str) -> Account {
        Account { name: name.to_owned(), password: password.into() }
    }
}

/// Escapes text for a string in JAAS syntax.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n").replace('\r', r"\r")
}

/// The options of a login module that logs in as `own`, and accepts that account and `users`.
pub(crate) fn options(own: Option<&Account>, users: &[Account]) -> String {
    let others = users.iter().filter(|user| own.is_none_or(|own| own.name != user.name));
    let pair = |it: &Account| (escaped(&it.name), escaped(it.password.expose()));
    let login = own.map(pair).map(|(name, password)| format!(r#" username="{name}" password="{password}""#));
    let users = others.chain(own).map(pair).map(|(name, password)| format!(r#" "user_{name}"="{password}""#));
    login.into_iter().chain(users).collect()
}

/// A `sasl.jaas.config` value. `class` is relative to Kafka's package for security.
pub(crate) fn login_module(class: &str, own: Option<&Account>, users: &[Account]) -> String {
    format!("org.apache.kafka.common.security.{class} required{};", options(own, users))
}
