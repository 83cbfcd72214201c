//! Reports what the source has and a link cannot copy: passwords and delegation tokens. While writes are forwarded, it also
//! reports when this cluster admits more clients than the source.
//!
//! The source is not asked while writes are paused, and a failure does not fail the round.
use super::{Report, Round};
use crate::check::{LinkLogin, any_broker, forwarding_obstacles, optional};
use client::Error;
use client::kafka::{Kafka, ScramUser};
use controller::ClusterView;
use controller::link::LinkState;
use kafka_wire::messages::DescribeDelegationTokenRequest;
use std::collections::BTreeSet;

/// How often the source is asked.
const INTERVAL_MS: u64 = 30_000;
pub(crate) const MISSING_USERS: &str = "passwords cannot be copied; create these SCRAM users here";
pub(crate) const TOKENS: &str =
    "delegation tokens are not copied; these owners need new ones from this cluster";

/// The credentials that the source shows.
#[derive(Default)]
pub(crate) struct Credentials {
    users: Vec<ScramUser>,
    pub(crate) token_owners: BTreeSet<String>,
}

impl Credentials {
    /// The link's own user is omitted, because this cluster does not need it.
    pub(crate) async fn read(source: &Kafka, login: &LinkLogin) -> Result<Credentials, Error> {
        let mut users =
            optional(source.at(any_broker(source).await?.address).scram_users().await)?.unwrap_or_default();
        users.retain(|it| login.scram_user.as_ref() != Some(&it.name));
        let described = optional(source.call_any(&DescribeDelegationTokenRequest { owners: None }).await)?;
        let tokens = described.unwrap_or_default().tokens;
        Ok(Credentials {
            users,
            token_owners: tokens.iter().map(|it| it.principal_name.to_string()).collect(),
        })
    }

    pub(crate) fn missing_users(&self, view: &ClusterView) -> BTreeSet<&str> {
        let missing = self.users.iter().filter(|it| view.access.credential(it.mechanism, &it.name).is_none());
        missing.map(|it| &*it.name).collect()
    }
}

/// The last results.
#[derive(Default)]
pub(super) struct Uncopied {
    due_ms: u64,
    credentials: Credentials,
    obstacles: Vec<String>,
}

impl Uncopied {
    pub(super) async fn report(&mut self, round: &Round<'_>, report: &mut Report) {
        let Round { context, source, link } = *round;
        let now_ms = context.world.clock.monotonic_ms();
        if now_ms >= self.due_ms && !matches!(link.state, LinkState::Draining | LinkState::Switching) {
            let login = LinkLogin::read(context, link).await.unwrap_or_default();
            if let Ok(credentials) = Credentials::read(source, &login).await {
                let forwards = link.state.forwards();
                // Forwarding was permitted, so a hidden setting was either verified or accepted.
                self.obstacles =
                    if forwards { forwarding_obstacles(context, link, true).await } else { Vec::new() };
                (self.credentials, self.due_ms) = (credentials, now_ms + INTERVAL_MS);
            }
        }
        for name in self.credentials.missing_users(&context.controller.view()) {
            report.warn(MISSING_USERS, name);
        }
        self.credentials.token_owners.iter().for_each(|owner| report.warn(TOKENS, owner));
        for obstacle in self.obstacles.iter().filter(|_| link.state.forwards()) {
            report
                .warn("forwarding may give clients more permissions than they have at the source", obstacle);
        }
    }
}
