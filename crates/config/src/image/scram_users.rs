//! The SCRAM users that a start script has created before the node, with the image's `kafka-storage` or `kafka-configs`.
use super::container::Container;
use crate::accounts::Account;
use security::sasl::ScramMechanism;

/// Each line has a mechanism, a name and a password, separated by tabs.
const FILE: &str = "/etc/kafka/scram-users";

pub(super) fn read(container: &Container<'_>) -> Result<Vec<(ScramMechanism, Account)>, String> {
    if !container.has(FILE) {
        return Ok(Vec::new());
    }
    let parse = |line: &str| {
        let (mechanism, account) = line.split_once('\t')?;
        let (name, password) = account.split_once('\t')?;
        let mechanism = ScramMechanism::ALL.into_iter().find(|it| it.name() == mechanism)?;
        Some((mechanism, Account::new(name, password)))
    };
    let users: Option<Vec<_>> = container.text(FILE)?.lines().map(parse).collect();
    users.ok_or_else(|| {
        format!("{FILE}: a line needs a SCRAM mechanism, a name and a password, separated by tabs")
    })
}
