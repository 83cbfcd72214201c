//! `user`: lists, creates, changes and deletes SCRAM credentials.
//!
//! Invariant: after a password change, no mechanism accepts the old password, unless `--scram` selects one.
use crate::diagnosis;
use crate::failure::Failure;
use crate::lines::Lines;
use crate::output::{Output, listed};
use crate::target::Context;
use crate::terminal::{self, Confirmation};
use client::kafka::{Kafka, ScramUser};
use security::sasl::ScramMechanism;
use security::sasl::scram::ITERATIONS_MIN;
use serde_json::json;

/// The arguments of `user`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Users {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the users and their mechanisms
    #[command(alias = "ls")]
    List,
    /// Creates a user; prompts for the password or reads it from stdin
    #[command(alias = "add")]
    Create(Credential),
    /// Changes a user's password; prompts for it or reads it from stdin
    #[command(aliases = ["update", "passwd"])]
    Set(Credential),
    /// Deletes a user's credentials; ACLs, quotas and open connections remain
    #[command(alias = "rm")]
    Delete {
        /// The user
        name: String,
        /// Only this mechanism: SHA-256 or SHA-512
        #[arg(long, value_name = "HASH", value_parser = parse_mechanism)]
        scram: Option<ScramMechanism>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Credential {
    /// The user
    name: String,
    /// Only this mechanism: SHA-256 or SHA-512 [default: both, or those that the user has]
    #[arg(long, value_name = "HASH", value_parser = parse_mechanism)]
    scram: Option<ScramMechanism>,
    /// The PBKDF2 iteration count [default: unchanged, or 4096]
    #[arg(long, value_name = "COUNT")]
    iterations: Option<u32>,
}

fn parse_mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    let suffix = format!("-{}", text.to_ascii_uppercase().trim_start_matches("SCRAM-"));
    ScramMechanism::ALL
        .into_iter()
        .find(|it| it.name().ends_with(&suffix))
        .ok_or("expected SHA-256 or SHA-512")
}

impl Users {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, matches!(self.action, Action::List)).await?;
        let users = kafka.on_controller(async |broker| broker.scram_users().await).await?;
        let find = |name: &str, only: Option<ScramMechanism>| {
            let found: Vec<_> = users
                .iter()
                .filter(|it| it.name == name && only.is_none_or(|only| only == it.mechanism))
                .collect();
            let kind = only.map_or("SCRAM", ScramMechanism::name);
            if found.is_empty() {
                Err(Failure::Missing(format!("there is no {kind} user {name}")))
            } else {
                Ok(found)
            }
        };
        match self.action {
            Action::List => {
                let rows = users.iter().map(|it| json!({"user": it.name, "mechanism": it.mechanism.name(), "iterations": it.iterations}));
                out.show(&rows.collect())
            }
            Action::Create(Credential { name, scram, iterations }) => {
                client::names::check_user(&name).map_err(Failure::Usage)?;
                if find(&name, scram).is_ok() {
                    return Err(Failure::Failed(format!(
                        "the user {name} exists; `zoolog user set` changes its password"
                    )));
                }
                let mechanisms = scram.map_or(ScramMechanism::ALL.to_vec(), |only| vec![only]).into_iter();
                let new = mechanisms.map(|mechanism| ScramUser {
                    name: name.clone(),
                    mechanism,
                    iterations: iterations.unwrap_or(ITERATIONS_MIN),
                });
                store(&kafka, &Vec::from_iter(new), &password(&name, context)?).await?;
                out.done(&format!("Created user {name}."), &json!({"user": name, "created": true}))
            }
            Action::Set(Credential { name, scram, iterations }) => {
                let new = find(&name, scram)?
                    .into_iter()
                    .map(|old| ScramUser { iterations: iterations.unwrap_or(old.iterations), ..old.clone() });
                store(&kafka, &Vec::from_iter(new), &password(&name, context)?).await?;
                out.done(&format!("Changed the password of {name}."), &json!({"user": name, "changed": true}))
            }
            Action::Delete { name, scram, confirmation } => {
                let found = find(&name, scram)?;
                let subject = format!(
                    "the credentials of {name} ({})",
                    listed(found.iter().map(|it| it.mechanism.name()))
                );
                confirmation.to(&format!("delete {subject}"))?;
                delete(&kafka, &Vec::from_iter(found.into_iter().cloned())).await?;
                out.done(&format!("Deleted {subject}."), &json!({"user": name, "deleted": true}))
            }
        }
    }
}

/// Kafka accepts one credential of a user per request.
pub(crate) async fn store(kafka: &Kafka, credentials: &[ScramUser], password: &str) -> Result<(), Failure> {
    for credential in credentials {
        kafka.on_controller(async |broker| broker.set_scram_user(credential, password).await).await?;
    }
    Ok(())
}

pub(crate) async fn delete(kafka: &Kafka, credentials: &[ScramUser]) -> Result<(), Failure> {
    for ScramUser { name, mechanism, .. } in credentials {
        kafka.on_controller(async |broker| broker.delete_scram_user(name, *mechanism).await).await?;
    }
    Ok(())
}

fn password(name: &str, context: &Context) -> Result<String, Failure> {
    if terminal::is_interactive() {
        let typed = terminal::prompt_password(&format!("New password for {name}"));
        let confirmed =
            typed.filter(|it| terminal::prompt_password("Repeat the password").as_ref() == Some(it));
        return confirmed.ok_or_else(|| {
            Failure::Failed("the password was not confirmed; nothing was changed".to_owned())
        });
    }
    if context.is_shell {
        return Err(Failure::Usage("in a shell script, stdin cannot provide a password".to_owned()));
    }
    let line = Lines::new(std::io::stdin()).read_text();
    let line = line.map_err(|error| Failure::Usage(format!("the password cannot be read: {error}")))?;
    line.ok_or_else(|| Failure::Usage("pass the password on stdin".to_owned()))
}
