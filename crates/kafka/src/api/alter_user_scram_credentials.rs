//! AlterUserScramCredentials: changes SCRAM credentials (KIP-554). The client sends salted passwords, and the broker derives the
//! keys.
//!
//! The changes for one user are atomic. Zoolog's client adds the secret for ZooKeeper's DIGEST-MD5 in a tagged field.
use super::describe_user_scram_credentials::offers_digest_md5;
use super::{Call, keep_first};
use crate::errors::Failure;
use controller::admin::CredentialChange;
use futures_util::StreamExt;
use kafka_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use kafka_wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use kafka_wire::{ErrorCode, Str};
use security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential};
use security::sasl::{DigestSecret, ScramMechanism};
use std::collections::HashMap;

/// How long to wait for a change to become visible on this node.
const TIMEOUT_MS: u64 = 30_000;
/// The maximum number of users whose credentials are written concurrently.
const IN_FLIGHT_MAX: usize = 16;

/// The requested changes for one user.
#[derive(Default)]
struct Wanted {
    changes: Vec<CredentialChange>,
    digest: Option<DigestSecret>,
    failure: Option<Failure>,
}

impl Wanted {
    fn add(&mut self, change: Result<CredentialChange, Failure>) {
        let change =
            change.and_then(|change| match self.changes.iter().any(|(known, _)| *known == change.0) {
                true => Err(Failure::new(
                    ErrorCode::DUPLICATE_RESOURCE,
                    "A user credential cannot be altered twice in the same request",
                )),
                false => Ok(change),
            });
        match change {
            Ok(change) => self.changes.push(change),
            Err(failure) => {
                self.failure.get_or_insert(failure);
            }
        }
    }
}

pub(super) async fn handle(
    call: &Call<'_>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.into_iter().map(|deletion| {
        let change = mechanism(deletion.mechanism).map(|mechanism| (mechanism, None));
        (deletion.name, change, None)
    });
    let upsertions = request.upsertions.into_iter().map(|wanted| {
        let change = credential(&wanted);
        (wanted.name, change, DigestSecret::from_bytes(&wanted.digest_md5_secret))
    });
    let mut users: Vec<(Str, Wanted)> = Vec::new();
    let mut places: HashMap<Str, usize> = HashMap::new();
    for (name, change, digest) in deletions.chain(upsertions) {
        let place = *places.entry(name.clone()).or_insert(users.len());
        if place == users.len() {
            users.push((name, Wanted::default()));
        }
        users[place].1.add(change);
        users[place].1.digest = digest;
    }
    let altered = futures_util::stream::iter(users).map(|(user, wanted)| async move {
        let failure = alter(call, &user, wanted).await.err();
        AlterUserScramCredentialsResult {
            user,
            error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
            error_message: failure.and_then(|failure| failure.message),
        }
    });
    let results = altered.buffered(IN_FLIGHT_MAX).collect().await;
    AlterUserScramCredentialsResponse { results, ..Default::default() }
}

pub(super) fn refused(
    _: &Call<'_>,
    request: AlterUserScramCredentialsRequest,
    Failure { code, message }: Failure,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.into_iter().map(|deletion| deletion.name);
    let mut users: Vec<Str> =
        deleted.chain(request.upsertions.into_iter().map(|wanted| wanted.name)).collect();
    keep_first(&mut users, Str::clone);
    let result =
        |user| AlterUserScramCredentialsResult { user, error_code: code, error_message: message.clone() };
    AlterUserScramCredentialsResponse {
        results: users.into_iter().map(result).collect(),
        ..Default::default()
    }
}

async fn alter(call: &Call<'_>, user: &str, wanted: Wanted) -> Result<(), Failure> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    if let Some(failure) = wanted.failure {
        return Err(failure);
    }
    let digest = wanted.digest.filter(|_| offers_digest_md5(call));
    Ok(call.frontend.node.controller.alter_credentials(user, &wanted.changes, digest, TIMEOUT_MS).await?)
}

fn mechanism(code: i8) -> Result<ScramMechanism, Failure> {
    let unknown = || Failure::new(ErrorCode::UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(code).ok_or_else(unknown)
}

fn credential(wanted: &ScramCredentialUpsertion) -> Result<CredentialChange, Failure> {
    let mechanism = mechanism(wanted.mechanism)?;
    let iterations = u32::try_from(wanted.iterations).unwrap_or(0);
    if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
        return Err(unacceptable(&format!(
            "{} iterations: the allowed range is {ITERATIONS_MIN} to {ITERATIONS_MAX}",
            wanted.iterations
        )));
    }
    if wanted.salt.is_empty() || wanted.salted_password.is_empty() {
        return Err(unacceptable("A credential needs a salt and a salted password"));
    }
    let credential =
        ScramCredential::from_salted_password(mechanism, &wanted.salted_password, &wanted.salt, iterations);
    Ok((mechanism, Some(credential)))
}

fn unacceptable(reason: &str) -> Failure {
    Failure::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, reason)
}
