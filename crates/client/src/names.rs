//! Rejects names that a server would store, but that no client would ever match. The command line and the console check a name only
//! when they store it, so that existing entries can still be deleted.
use crate::kafka::QuotaEntity;

/// Rejects a stray space. `what` is the kind of name, such as `subject`.
pub fn check(what: &str, name: &str) -> Result<(), String> {
    match name == name.trim() {
        true => Ok(()),
        false => Err(format!("the {what} {name:?} begins or ends with a space")),
    }
}

/// Also rejects a principal in place of a user name.
pub fn check_user(name: &str) -> Result<(), String> {
    match name.strip_prefix("User:") {
        Some(bare) => Err(format!("{name} is a principal; its user name is {}", bare.trim())),
        None => check("user name", name),
    }
}

/// Rejects a stray space in any name of an entity.
pub fn check_quota_entity(entity: &QuotaEntity) -> Result<(), String> {
    entity.iter().try_for_each(|(kind, name)| check(kind, name.as_deref().unwrap_or_default()))
}
