//! ACLs of znodes as zkCli writes them: `scheme:id:permissions`.
use jute::{Acl, Id};

/// The permissions with their bits, in zkCli's order.
const PERMISSIONS: [(char, i32); 5] = [('c', 4), ('d', 8), ('r', 1), ('w', 2), ('a', 16)];
/// The ACL that grants all permissions to all clients.
pub(crate) const OPEN: &str = "world:anyone:cdrwa";

pub(crate) fn parse(text: &str) -> Result<Acl, String> {
    let wrong = || format!("expected scheme:id:permissions, such as {OPEN} or auth::rw");
    let (scheme, rest) = text.split_once(':').ok_or_else(wrong)?;
    let (id, letters) = rest.rsplit_once(':').ok_or_else(wrong)?;
    let mut perms = 0;
    for letter in letters.chars() {
        perms |= PERMISSIONS.iter().find(|(known, _)| *known == letter).ok_or_else(wrong)?.1;
    }
    Ok(Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } })
}

pub(crate) fn format(acl: &Acl) -> String {
    let letters: String =
        PERMISSIONS.iter().filter(|(_, bit)| acl.perms & bit != 0).map(|(it, _)| it).collect();
    let Id { scheme, id } = &acl.id;
    format!("{}:{}:{letters}", scheme.as_deref().unwrap_or_default(), id.as_deref().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_may_have_colons() {
        for text in [OPEN, "digest:ann:aGFzaA==:rw", "ip:::1:r", "auth::"] {
            assert_eq!(parse(text).as_ref().map(format).as_deref(), Ok(text));
        }
        assert_eq!(parse("world:anyone:rc").map(|acl| acl.perms), Ok(5));
        assert!(parse("world:anyone").is_err() && parse("world:anyone:x").is_err());
    }
}
