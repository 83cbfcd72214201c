//! Delegation tokens (KIP-48, KIP-373). A negative period selects the broker's default.
use super::{Kafka, check};
use crate::Error;
use kafka_wire::messages::create_delegation_token::CreatableRenewers;
use kafka_wire::messages::describe_delegation_token::DescribedDelegationTokenRenewer;
use kafka_wire::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use kafka_wire::{ErrorCode, Str};

pub use kafka_wire::messages::describe_delegation_token::DescribedDelegationToken as Token;

impl Kafka {
    /// The tokens that this client may see, with their HMACs.
    pub async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.on_controller(async |broker| {
            let response = broker.call(&DescribeDelegationTokenRequest { owners: None }).await?;
            check_token(response.error_code).map(|()| response.tokens)
        })
        .await
    }

    /// Creates a token for this client or for the user `owner`. It is not retried, because that could create two.
    pub async fn create_token(
        &self,
        owner: Option<&str>,
        renewers: &[String],
        lifetime_ms: i64,
    ) -> Result<Token, Error> {
        let user = || Str::from_static("User");
        let request = CreateDelegationTokenRequest {
            owner_principal_type: owner.map(|_| user()),
            owner_principal_name: owner.map(Str::from),
            renewers: renewers
                .iter()
                .map(|name| CreatableRenewers { principal_type: user(), principal_name: name.into() })
                .collect(),
            max_lifetime_ms: lifetime_ms,
        };
        let response = self.call(&self.with_retries(|| self.controller()).await?, &request).await?;
        check_token(response.error_code)?;
        let renewer = |name: &String| DescribedDelegationTokenRenewer {
            principal_type: user(),
            principal_name: name.into(),
        };
        Ok(Token {
            principal_type: response.principal_type,
            principal_name: response.principal_name,
            token_requester_principal_type: response.token_requester_principal_type,
            token_requester_principal_name: response.token_requester_principal_name,
            issue_timestamp: response.issue_timestamp_ms,
            expiry_timestamp: response.expiry_timestamp_ms,
            max_timestamp: response.max_timestamp_ms,
            token_id: response.token_id,
            hmac: response.hmac,
            renewers: renewers.iter().map(renewer).collect(),
        })
    }

    /// Extends a token, and returns its new expiry time.
    pub async fn renew_token(&self, token: &Token, period_ms: i64) -> Result<i64, Error> {
        let request = RenewDelegationTokenRequest { hmac: token.hmac.clone(), renew_period_ms: period_ms };
        self.on_controller(async |broker| {
            let response = broker.call(&request).await?;
            check_token(response.error_code).map(|()| response.expiry_timestamp_ms)
        })
        .await
    }

    /// Invalidates a token immediately.
    pub async fn expire_token(&self, token: &Token) -> Result<(), Error> {
        let request = ExpireDelegationTokenRequest { hmac: token.hmac.clone(), expiry_time_period_ms: -1 };
        self.on_controller(async |broker| check_token(broker.call(&request).await?.error_code)).await
    }
}

fn check_token(code: ErrorCode) -> Result<(), Error> {
    let advice = match code {
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {
            Some("they are disabled; set delegation.token.secret.key on every node")
        }
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            Some("authenticate with a password or a certificate first")
        }
        _ => None,
    };
    check(code, advice.map(Str::from_static).as_ref(), "delegation tokens")
}
