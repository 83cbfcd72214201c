//! Lists, sets and deletes SCRAM credentials (KIP-554).
//!
//! Invariant: only the salted password is sent, and the weaker secret of DIGEST-MD5 only to a cluster that offers that mechanism.
use super::{BrokerClient, Kafka, check, only};
use crate::{Access, Error, KafkaLogin};
use base::{Random as _, SystemRandom};
use kafka_wire::messages::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use kafka_wire::messages::describe_user_scram_credentials::UserName;
use kafka_wire::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use kafka_wire::{Bytes, ErrorCode};
use security::Secret;
use security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential};
use security::sasl::{DigestSecret, Mechanism, ScramMechanism};

/// The credential of one user for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScramUser {
    pub name: String,
    pub mechanism: ScramMechanism,
    /// The PBKDF2 iteration count.
    pub iterations: u32,
}

impl Kafka {
    /// Whether a user with these credentials can log in with this password. `None` if this client's listener offers none of their mechanisms.
    pub async fn accepts_password(
        &self,
        credentials: &[ScramUser],
        password: &Secret,
    ) -> Result<Option<bool>, Error> {
        for ScramUser { name, mechanism, .. } in credentials.iter().filter(|_| self.access.login.is_some()) {
            let login = KafkaLogin::Password {
                mechanism: Mechanism::Scram(*mechanism),
                name: name.clone(),
                password: password.clone(),
            };
            let other =
                Kafka::new(self.known_servers(), Access { login: Some(login), ..self.access.clone() });
            match other.fetch_metadata(Some(&[]), false).await {
                Ok(_) => return Ok(Some(true)),
                Err(Error::Incompatible { reason, .. })
                    if reason.contains(super::connection::OTHER_MECHANISMS) => {}
                Err(Error::Incompatible { .. }) => return Ok(Some(false)),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

impl BrokerClient<'_> {
    /// All credentials, sorted by user.
    pub async fn scram_users(&self) -> Result<Vec<ScramUser>, Error> {
        let response = self.call(&DescribeUserScramCredentialsRequest { users: None }).await?;
        check(response.error_code, response.error_message.as_ref(), "SCRAM users")?;
        let mut users = Vec::new();
        for result in response.results {
            check(result.error_code, result.error_message.as_ref(), format_args!("user {}", result.user))?;
            for info in result.credential_infos {
                let mechanism = ScramMechanism::from_code(info.mechanism).ok_or_else(|| {
                    Error::incompatible(&self.address, "the response has an unknown SCRAM mechanism")
                })?;
                users.push(ScramUser {
                    name: result.user.to_string(),
                    mechanism,
                    iterations: info.iterations.unsigned_abs(),
                });
            }
        }
        users.sort_unstable();
        Ok(users)
    }

    /// Creates or replaces a credential. Hashing the password takes milliseconds of CPU time.
    pub async fn set_scram_user(&self, user: &ScramUser, password: &str) -> Result<(), Error> {
        let ScramUser { name, mechanism, iterations } = user;
        if password.is_empty() {
            return Err(Error::Settings("the password is empty".to_owned()));
        }
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(iterations) {
            return Err(Error::Settings(format!(
                "the iteration count must be {ITERATIONS_MIN} to {ITERATIONS_MAX}"
            )));
        }
        let mut random = [0; 32];
        SystemRandom.fill(&mut random);
        // A salt in any other format than that of unknown users would reveal that this user exists.
        let salt = ScramCredential::mock_salt(*mechanism, name, &random);
        let describe =
            DescribeUserScramCredentialsRequest { users: Some(vec![UserName { name: name.into() }]) };
        let digest_md5_secret = match self.call(&describe).await?.offers_digest_md5 {
            true => Bytes::copy_from_slice(DigestSecret::new(name, password).expose()),
            false => Bytes::new(),
        };
        let upsertions = vec![ScramCredentialUpsertion {
            name: name.into(),
            mechanism: mechanism.code(),
            iterations: iterations.cast_signed(),
            salted_password: mechanism.salted_password(password, &salt, *iterations).into(),
            salt: Bytes::from(salt),
            digest_md5_secret,
        }];
        self.alter_user(name, AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() }).await
    }

    /// Deletes a credential.
    pub async fn delete_scram_user(&self, name: &str, mechanism: ScramMechanism) -> Result<(), Error> {
        let deletions = vec![ScramCredentialDeletion { name: name.into(), mechanism: mechanism.code() }];
        self.alter_user(name, AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await
    }

    async fn alter_user(&self, name: &str, request: AlterUserScramCredentialsRequest) -> Result<(), Error> {
        let result = only(self.call(&request).await?.results, name)?;
        match result.error_code {
            ErrorCode::RESOURCE_NOT_FOUND => Err(Error::Missing(format!("user {name}"))),
            code => check(code, result.error_message.as_ref(), format_args!("user {name}")),
        }
    }
}
