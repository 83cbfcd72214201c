//! DescribeUserScramCredentials: the users with SCRAM credentials, and their iteration counts (KIP-554). Keys and salts are not
//! returned.
use super::{Call, keep_first};
use crate::errors::Failure;
use controller::ClusterLevel;
use controller::access::AccessView;
use kafka_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_wire::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use kafka_wire::{ErrorCode, Str};
use security::sasl::ScramMechanism;
use security::sasl::scram::ScramCredential;
use std::collections::HashMap;

pub(super) async fn handle(
    call: &Call<'_>,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let view = call.frontend.node.controller.view();
    let named = request.users.unwrap_or_default().into_iter().map(|user| user.name).collect::<Vec<_>>();
    let results = match named.is_empty() {
        true => {
            let users = view.access.scram_users();
            users.map(|(user, credentials)| described(Str::from(user), credentials)).collect()
        }
        false => of_users(&view.access, named),
    };
    let offers_digest_md5 = offers_digest_md5(call);
    DescribeUserScramCredentialsResponse { results, offers_digest_md5, ..Default::default() }
}

/// Whether a changed user gets a secret for ZooKeeper's DIGEST-MD5. Nodes of the previous level would neither accept nor remove it.
pub(super) fn offers_digest_md5(call: &Call<'_>) -> bool {
    call.frontend.node.controller.offers_digest_md5() && call.view().level >= ClusterLevel::CURRENT
}

pub(super) fn refused(
    _: &Call<'_>,
    _: DescribeUserScramCredentialsRequest,
    Failure { code, message }: Failure,
) -> DescribeUserScramCredentialsResponse {
    DescribeUserScramCredentialsResponse { error_code: code, error_message: message, ..Default::default() }
}

fn of_users(access: &AccessView, mut named: Vec<Str>) -> Vec<DescribeUserScramCredentialsResult> {
    let mut counts: HashMap<Str, usize> = HashMap::new();
    for user in &named {
        *counts.entry(user.clone()).or_default() += 1;
    }
    keep_first(&mut named, Str::clone);
    let of_user = |user: Str| {
        let credentials: Vec<_> = ScramMechanism::ALL
            .into_iter()
            .filter_map(|mechanism| Some((mechanism, access.credential(mechanism, &user)?)))
            .collect();
        let failure = if user.is_empty() {
            Some((ErrorCode::UNACCEPTABLE_CREDENTIAL, "Username must not be empty"))
        } else if counts.get(&user).is_some_and(|count| *count > 1) {
            Some((ErrorCode::DUPLICATE_RESOURCE, "A user cannot be described twice in the same request"))
        } else if credentials.is_empty() {
            Some((ErrorCode::RESOURCE_NOT_FOUND, "The user has no SCRAM credentials"))
        } else {
            None
        };
        match failure {
            None => described(user, credentials.into_iter()),
            Some((error_code, reason)) => DescribeUserScramCredentialsResult {
                user,
                error_code,
                error_message: Some(Str::from_static(reason)),
                ..Default::default()
            },
        }
    };
    named.into_iter().map(of_user).collect()
}

fn described<'a>(
    user: Str,
    credentials: impl Iterator<Item = (ScramMechanism, &'a ScramCredential)>,
) -> DescribeUserScramCredentialsResult {
    let info = |(mechanism, credential): (ScramMechanism, &ScramCredential)| CredentialInfo {
        mechanism: mechanism.code(),
        iterations: i32::try_from(credential.iterations()).unwrap_or(i32::MAX),
    };
    DescribeUserScramCredentialsResult {
        user,
        credential_infos: credentials.map(info).collect(),
        ..Default::default()
    }
}
