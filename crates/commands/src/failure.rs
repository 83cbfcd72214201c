//! The kinds of command failure and their exit codes.
use crate::output::note;
use std::io;

/// Why a command ends early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The operation failed, or the cluster is unhealthy: 1.
    Failed(String),
    /// Invalid usage: 2.
    Usage(String),
    /// The resource does not exist: 3.
    Missing(String),
    /// The reader closed the output, as `head` does: 0.
    Unread,
    /// The reason has already been printed. Contains the exit code.
    Reported(u8),
}

impl Failure {
    /// The reason, if it has not been printed yet.
    pub(crate) fn reason(self) -> String {
        match self {
            Failure::Failed(reason) | Failure::Usage(reason) | Failure::Missing(reason) => reason,
            Failure::Unread | Failure::Reported(_) => String::new(),
        }
    }

    /// Prints the reason and returns the exit code.
    pub(crate) fn report(self) -> u8 {
        let (reason, code) = match self {
            Failure::Failed(reason) => (reason, 1),
            Failure::Usage(reason) => (reason, 2),
            Failure::Missing(reason) => (reason, 3),
            Failure::Unread => return 0,
            Failure::Reported(code) => return code,
        };
        note(&reason);
        code
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Failure {
        match error {
            client::Error::Settings(reason) if reason.contains("has no private key") => {
                Failure::Usage(format!("{reason}, or pass it with --cert-key"))
            }
            client::Error::Settings(reason) => Failure::Usage(reason),
            error if error.is_missing() => Failure::Missing(error.to_string()),
            error => Failure::Failed(explained(&error)),
        }
    }
}

/// Converts an error from writing the output.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::Unread,
            _ => Failure::Failed(format!("the output cannot be written: {error}")),
        }
    }
}

/// An error message with advice.
pub fn explained(error: &client::Error) -> String {
    match error {
        client::Error::Incompatible { reason, .. } if reason.contains("trusted CA") => {
            format!("{error}; pass the CA certificate with --ca")
        }
        client::Error::Unreachable { reason, .. } if reason.starts_with("no response") => error.to_string(),
        client::Error::Unreachable { to, .. }
            if to.host != net::LOCAL_HOST || ![2181, 8080, 9092].contains(&to.port) =>
        {
            format!("{error}; check the address, and whether the node is running")
        }
        client::Error::Unreachable { .. } => {
            format!("{error}; start a node with `zoolog serve`, or specify a cluster with --kafka and --zk")
        }
        client::Error::Lost { .. } => {
            format!(
                "{error}; the node may be unresponsive or have no quorum (see `zoolog status`), or the port may serve another protocol or require --tls or --user"
            )
        }
        _ if error.is_security_disabled() => format!("{error}; set authorizer.class.name on every node"),
        _ => match crate::units::accepted_forms(&error.to_string()) {
            Some(forms) => format!("{error}; this command also accepts {forms}"),
            None => error.to_string(),
        },
    }
}
