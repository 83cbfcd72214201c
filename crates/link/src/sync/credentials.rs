//! For a demotion: finds the SCRAM passwords that were changed or deleted here after the promotion, and still work at the source.
//!
//! A cluster stores only keys that it has derived from a password, and shows none of them. So the link can neither write a password
//! back nor compare it. It records a fingerprint of each local credential while it copies the source, and compares those.
//!
//! Invariant: no credential is changed at the source.
use super::{Report, Result, Round, SyncError};
use crate::check::{LinkLogin, any_broker, optional};
use std::collections::{BTreeMap, BTreeSet};
use takeover::examples;

/// The kind of the recorded names, which are `MECHANISM FINGERPRINT USER`.
const CREDENTIALS: &str = "credentials";

/// The fingerprints by user and mechanism.
type Fingerprints = BTreeMap<(String, String), String>;

/// The users whose credentials at the source may be outdated.
#[derive(Debug, Default, PartialEq, Eq)]
struct Outdated<'a> {
    deleted: BTreeSet<&'a str>,
    changed: BTreeSet<&'a str>,
    /// They were created here after the promotion, or the promotion has recorded no credentials.
    unrecorded: BTreeSet<&'a str>,
}

impl<'a> Outdated<'a> {
    fn of(
        at_source: impl IntoIterator<Item = &'a (String, String)>,
        recorded: &Fingerprints,
        current: &Fingerprints,
    ) -> Outdated<'a> {
        let mut outdated = Outdated::default();
        for key in at_source {
            let users = match (recorded.get(key), current.get(key)) {
                (before, now) if before == now => continue,
                (_, None) => &mut outdated.deleted,
                (None, _) => &mut outdated.unrecorded,
                _ => &mut outdated.changed,
            };
            users.insert(key.0.as_str());
        }
        outdated
    }
}

fn parse(name: &str) -> Option<((String, String), String)> {
    let (mechanism, rest) = name.split_once(' ')?;
    let (fingerprint, user) = rest.split_once(' ')?;
    Some(((user.to_owned(), mechanism.to_owned()), fingerprint.to_owned()))
}

impl Round<'_> {
    fn local_credentials(&self) -> BTreeSet<String> {
        let (view, mut names) = (self.context.controller.view(), BTreeSet::new());
        for (user, credentials) in view.access.scram_users() {
            for (mechanism, credential) in credentials {
                let fingerprint = credential.fingerprint(mechanism, view.access.salt_secret());
                names.insert(format!("{} {fingerprint} {user}", mechanism.name()));
            }
        }
        names
    }

    pub(super) async fn record_credentials(&self) -> Result<()> {
        let controller = &self.context.controller;
        let replaced = controller.record_copied(self.link, CREDENTIALS, &self.local_credentials()).await?;
        Ok(controller.forget_copied(self.link, CREDENTIALS, &replaced).await?)
    }

    pub(super) async fn check_credentials(&self, passwords_updated: bool, report: &mut Report) -> Result<()> {
        let fingerprints = |names: BTreeSet<String>| names.iter().filter_map(|it| parse(it)).collect();
        let recorded =
            self.context.controller.record_copied(self.link, CREDENTIALS, &BTreeSet::new()).await?;
        let (recorded, current): (Fingerprints, Fingerprints) =
            (fingerprints(recorded), fingerprints(self.local_credentials()));
        if recorded == current {
            return Ok(());
        }
        let broker = self.source.at(any_broker(self.source).await?.address);
        let Some(listed) = optional(broker.scram_users().await)? else {
            let Outdated { deleted, changed, .. } = Outdated::of(recorded.keys(), &recorded, &current);
            for user in deleted.union(&changed) {
                report.warn("the source does not list its SCRAM users, so old passwords of these may still work there", user);
            }
            return Ok(());
        };
        // The link needs its own user at the source, whatever this cluster has under that name.
        let own = LinkLogin::read(self.context, self.link).await?.scram_user;
        let others = listed.into_iter().filter(|it| own.as_ref() != Some(&it.name));
        let at_source: Vec<_> = others.map(|it| (it.name, it.mechanism.name().to_owned())).collect();
        let Outdated { deleted, changed, unrecorded } = Outdated::of(&at_source, &recorded, &current);
        if !deleted.is_empty() {
            return Err(SyncError::Refused(format!(
                "credentials of these SCRAM users were deleted here, but could still authenticate at the source: {}; delete them there, \
                 or create them here again",
                examples(deleted)
            )));
        }
        if !changed.is_empty() && !passwords_updated {
            // The operator confirms all of them at once, so none is omitted.
            return Err(SyncError::Refused(format!(
                "the passwords of these SCRAM users have changed here, and the old ones may still work at the source: {}; change them \
                 there too, and add --passwords-updated",
                Vec::from_iter(changed).join(", ")
            )));
        }
        for user in unrecorded.into_iter().filter(|_| !passwords_updated) {
            report.warn("passwords cannot be compared, so check that these SCRAM users have their current ones at the source", user);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_credentials_that_the_source_has_can_be_outdated() {
        let read = |names: &[&str]| -> Fingerprints { names.iter().filter_map(|it| parse(it)).collect() };
        let recorded = read(&["A 1 same", "A 1 new password", "A 1 gone", "A 1 two", "B 1 two", "A 1 local"]);
        let current = read(&["A 1 same", "A 2 new password", "A 1 two", "A 2 local", "A 1 later"]);
        let at_source =
            read(&["A ? same", "A ? new password", "A ? gone", "B ? two", "A ? later", "A ? foreign"]);
        assert_eq!(
            Outdated::of(at_source.keys(), &recorded, &current),
            Outdated {
                deleted: ["gone", "two"].into(),
                changed: ["new password"].into(),
                unrecorded: ["later"].into(),
            }
        );
    }
}
