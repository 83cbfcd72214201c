//! `token`: creates, lists, renews and expires delegation tokens.
//!
//! Invariant: a token's HMAC is its password, so it is never an argument, and only `create` and `show` print it.
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::{diagnosis, time, units};
use base64::Engine as _;
use client::kafka::{Kafka, Token};
use serde_json::{Value, json};

/// The arguments of `token`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Tokens {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Creates a token, and prints its ID and its HMAC
    Create {
        /// The user that the token acts as [default: you]
        #[arg(long, value_name = "USER", value_parser = parse_user)]
        owner: Option<String>,
        /// Another user who may renew and expire it; can be repeated
        #[arg(long, value_name = "USER", value_parser = parse_user)]
        renewer: Vec<String>,
        /// The time after which it cannot be renewed, such as 3d [default: delegation.token.max.lifetime.ms]
        #[arg(long, value_name = "DURATION", value_parser = parse_period)]
        max_lifetime: Option<i64>,
    },
    /// Lists the tokens that you may see, without their HMACs
    #[command(alias = "ls")]
    List,
    /// Shows a token with its HMAC
    #[command(alias = "describe")]
    Show {
        /// The token ID
        #[arg(allow_hyphen_values = true)]
        id: String,
    },
    /// Postpones the expiry of a token, at most until the end of its lifetime
    Renew {
        /// The token ID
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// The time from now, such as 12h [default: delegation.token.expiry.time.ms]
        #[arg(long, value_name = "DURATION", value_parser = parse_period)]
        period: Option<i64>,
    },
    /// Invalidates a token now; open connections remain
    #[command(aliases = ["delete", "rm"])]
    Expire {
        /// The token ID
        #[arg(allow_hyphen_values = true)]
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

fn parse_user(text: &str) -> Result<String, &'static str> {
    Some(text.strip_prefix("User:").unwrap_or(text).to_owned())
        .filter(|it| !it.is_empty())
        .ok_or("expected a user name")
}

/// Brokers read 0 as their default, which is the opposite of what it says.
fn parse_period(text: &str) -> Result<i64, String> {
    Some(units::milliseconds(text)?)
        .filter(|ms| *ms > 0)
        .ok_or_else(|| "expected a positive duration".to_owned())
}

impl Tokens {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka =
            diagnosis::client(context, matches!(self.action, Action::List | Action::Show { .. })).await?;
        match self.action {
            Action::Create { owner, renewer, max_lifetime } => out.show(&with_hmac(
                &kafka.create_token(owner.as_deref(), &renewer, max_lifetime.unwrap_or(-1)).await?,
            )),
            Action::List => out.show(&kafka.tokens().await?.iter().map(row).collect()),
            Action::Show { id } => out.show(&with_hmac(&find(&kafka, &id).await?)),
            Action::Renew { id, period } => {
                let expires =
                    time::format(kafka.renew_token(&find(&kafka, &id).await?, period.unwrap_or(-1)).await?);
                out.done(
                    &format!("Token {id} expires at {expires}."),
                    &json!({"token": id, "expires": expires}),
                )
            }
            Action::Expire { id, confirmation } => {
                let token = find(&kafka, &id).await?;
                confirmation.to(&format!("invalidate the token {id} of {}", token.principal_name))?;
                kafka.expire_token(&token).await?;
                out.done(&format!("Expired token {id}."), &json!({"token": id, "expired": true}))
            }
        }
    }
}

async fn find(kafka: &Kafka, id: &str) -> Result<Token, Failure> {
    let found = kafka.tokens().await?.into_iter().find(|token| &*token.token_id == id);
    found.ok_or_else(|| Failure::Missing(format!("there is no token {id} that you may see")))
}

fn row(token: &Token) -> Value {
    let renewers = token.renewers.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name));
    json!({
        "token": &*token.token_id,
        "owner": format!("{}:{}", token.principal_type, token.principal_name),
        "renewers": renewers.collect::<Value>(),
        "issued": time::format(token.issue_timestamp),
        "expires": time::format(token.expiry_timestamp),
        "renewable_until": time::format(token.max_timestamp),
    })
}

fn with_hmac(token: &Token) -> Value {
    let mut fields = row(token);
    fields["hmac"] = base64::engine::general_purpose::STANDARD.encode(&token.hmac).into();
    fields
}
