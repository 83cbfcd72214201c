//! Stores console logins: as sessions in the ensemble, so that every node accepts them, or in memory if there is no quorum.
//!
//! Invariants: the number of logins is bounded, and one with an unverified digest never evicts an authenticated one. A logout that
//! succeeds has been committed.
use super::login_token::{LoginToken, SALT_BYTES, SaltedClaims};
use super::problem::Problem;
use base::{Mutex, World};
use ensemble::{Ensemble, Refusal, login_expiry_ms};
use futures_util::FutureExt as _;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tree::SessionId;

/// How many logins the cluster stores. Those with an unverified digest are added only up to half of that.
const SHARED_LOGINS_MAX: usize = 1_024;
/// How many further logins a node stores in memory.
const LOCAL_LOGINS_MAX: usize = 256;
/// The timeout of a request to the quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

/// A login to store.
pub(super) struct NewLogin {
    pub(super) claims: Vec<u8>,
    pub(super) lifetime_ms: u64,
    /// Whether the user is authenticated.
    pub(super) is_known: bool,
}

#[derive(Default)]
pub(super) struct LoginStore {
    /// The logins that only this node accepts, by token, each with the monotonic time of its expiry.
    local: Mutex<HashMap<String, (NewLogin, u64)>>,
    /// The sessions whose logout was not committed.
    logged_out: Mutex<HashSet<SessionId>>,
}

impl LoginStore {
    /// Stores a login for all nodes if possible, and returns its token.
    pub(super) async fn add(&self, login: NewLogin, ensemble: &Ensemble) -> Result<String, Problem> {
        match with_quorum(ensemble, add_shared(&login, ensemble)).await {
            Ok(token) => Ok(token),
            // The console is needed most during an outage.
            Err(_) => self.add_local(login, ensemble.world()),
        }
    }

    /// Stores a login for this node, and returns its token.
    pub(super) fn add_local(&self, login: NewLogin, world: &World) -> Result<String, Problem> {
        let (mut logins, now_ms) = (self.local.lock(), world.clock.monotonic_ms());
        logins.retain(|_, (_, ends_ms)| now_ms < *ends_ms);
        if logins.len() >= LOCAL_LOGINS_MAX {
            let lesser = logins.iter().filter(|(_, (other, _))| login.is_known || !other.is_known);
            let least = lesser.min_by_key(|(_, (other, ends_ms))| (other.is_known, *ends_ms));
            let token = least.ok_or_else(|| Problem::unavailable("Too many console sessions."))?.0.clone();
            logins.remove(&token);
        }
        let (token, ends_ms) = (hex::encode(world.random.bytes16()), now_ms + login.lifetime_ms);
        logins.insert(token.clone(), (login, ends_ms));
        Ok(token)
    }

    /// The claims of a token; `None` if it is invalid or its login has ended.
    pub(super) async fn claims(&self, token: &str, ensemble: &Ensemble) -> Result<Option<Vec<u8>>, Problem> {
        let Some(token) = LoginToken::parse(token) else {
            return Ok(self.local_claims(token, ensemble.world()));
        };
        // A new leader restarts the timeout of every session, so an open session may have expired.
        let now_ms = ensemble.world().clock.wall_ms();
        if login_expiry_ms(token.session).is_none_or(|expires_ms| expires_ms <= now_ms)
            || self.logged_out.lock().contains(&token.session)
        {
            return Ok(None);
        }
        let session = token.session;
        let digest = || ensemble.read(|view| view.tree().session(session).map(|it| it.password_sha256));
        if digest().is_none() {
            // The login may be newer than this node's copy of the tree.
            with_quorum(ensemble, ensemble.sync()).await.map_err(|_| {
                Problem::unavailable("This node cannot verify your login, because it has no quorum.")
            })?;
        }
        Ok(digest().and_then(|digest| token.verify(&digest)))
    }

    fn local_claims(&self, token: &str, world: &World) -> Option<Vec<u8>> {
        let logins = self.local.lock();
        let (login, ends_ms) = logins.get(token)?;
        (world.clock.monotonic_ms() < *ends_ms).then(|| login.claims.clone())
    }

    /// Ends the login of a token that [`LoginStore::claims`] has accepted.
    pub(super) async fn remove(&self, token: &str, ensemble: &Ensemble) -> Result<(), Problem> {
        let Some(LoginToken { session, .. }) = LoginToken::parse(token) else {
            self.local.lock().remove(token);
            return Ok(());
        };
        if with_quorum(ensemble, close(ensemble, session)).await.is_ok() {
            return Ok(());
        }
        let open = ensemble.login_sessions();
        let mut logged_out = self.logged_out.lock();
        logged_out.retain(|id| open.contains(id));
        logged_out.insert(session);
        Err(Problem::unavailable(
            "You are logged out only on this node, because it has no quorum. Other nodes accept the login until it expires.",
        ))
    }
}

async fn add_shared(login: &NewLogin, ensemble: &Ensemble) -> Result<String, Refusal> {
    let open = ensemble.login_sessions();
    if !login.is_known && open.len() >= SHARED_LOGINS_MAX / 2 {
        return Err(Refusal::NotServing);
    }
    for session in &open[..(open.len() + 1).saturating_sub(SHARED_LOGINS_MAX)] {
        close(ensemble, *session).await?;
    }
    let mut salt = [0; SALT_BYTES];
    ensemble.world().random.fill(&mut salt);
    let claims = SaltedClaims::new(salt, &login.claims);
    let lifetime_ms = i32::try_from(login.lifetime_ms).unwrap_or(i32::MAX);
    let session = ensemble.open_login_session(lifetime_ms, claims.digest()).await?;
    Ok(claims.into_token(session))
}

async fn close(ensemble: &Ensemble, session: SessionId) -> Result<(), Refusal> {
    match ensemble.close_session(session).await {
        // The tree rejects only a session that has already ended.
        Err(Refusal::Tree(_)) => Ok(()),
        result => result,
    }
}

/// Runs a request that needs the quorum. It fails at once if the node has no leader.
async fn with_quorum<T>(
    ensemble: &Ensemble,
    request: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    if ensemble.serving().now_or_never() != Some(Ok(())) {
        return Err(Refusal::NotServing);
    }
    tokio::time::timeout(QUORUM_TIMEOUT, request).await.unwrap_or(Err(Refusal::NotServing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unverified_logins_use_bounded_memory_and_evict_no_authenticated_one() {
        let (store, world) = (LoginStore::default(), World::system());
        let add = |is_known| {
            let login = NewLogin { claims: Vec::new(), lifetime_ms: 3_600_000, is_known };
            store.add_local(login, &world).expect("room")
        };
        let tokens: Vec<String> = (0..2 * LOCAL_LOGINS_MAX).map(|index| add(index == 0)).collect();
        let is_valid = |token: &&String| store.local_claims(token, &world).is_some();
        assert_eq!(tokens.iter().filter(is_valid).count(), LOCAL_LOGINS_MAX);
        assert!(is_valid(&&tokens[0]) && !is_valid(&&String::new()));
    }
}
