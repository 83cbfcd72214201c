//! Somebody who has proven that he may do everything with the root.
use super::Refusal;
use crate::http::ClientCertificate;
use crate::state::Shown;
use crate::visitor::{self, Login, Visitor};
use hyper::StatusCode;
use hyper::header::AUTHORIZATION;
use hyper::http::request::Parts;
use std::net::Ipv4Addr;
use tree::Perms;
use zookeeper::{Guest, Pass};

const EVERY_PERMISSION: [Perms; 5] = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];

/// How much of the tree is his.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Everything,
    /// What is everybody's.
    Public,
}

/// Reads `Authorization: digest NAME:PASSWORD`, `ip` or `x509`, with Apache's words for refusals.
pub(super) fn authorize(shown: &Shown, visitor: Visitor, head: &Parts) -> Result<(Guest, Reach), Refusal> {
    let refusal = |status, text: &str| (status, text.to_owned());
    let door = shown.sources.zookeeper.as_ref().filter(|door| door.is_serving());
    let not_serving = || {
        refusal(StatusCode::SERVICE_UNAVAILABLE, "This ZooKeeper instance is not currently serving requests")
    };
    let (door, address) = (door.ok_or_else(not_serving)?.reception(), visitor.address().ip());
    let pass = match (head.headers.get(AUTHORIZATION), visitor::credentials(&head.headers, "digest")) {
        (None, _) => return Err(refusal(StatusCode::UNAUTHORIZED, "Auth info is missing for the command")),
        (_, Some(credentials)) => door.digest(credentials.to_owned().into(), address),
        (Some(scheme), _) if scheme == "ip" => Pass::default(),
        (Some(scheme), _) => {
            let certified = head.extensions.get::<ClientCertificate>().filter(|_| scheme == "x509");
            let pass = certified.and_then(|ClientCertificate(subject)| door.certificate(subject));
            pass.ok_or_else(|| refusal(StatusCode::UNAUTHORIZED, "Not authenticated"))?
        }
    };
    let owns_root = |guest: &Guest| {
        guest.read(|sight| sight.node("/").is_ok_and(|root| sight.may(root, &EVERY_PERMISSION)))
    };
    let (guest, anybody) =
        (door.guest(&pass, address), door.guest(&Pass::default(), Ipv4Addr::UNSPECIFIED.into()));
    let login = Login { name: String::new(), kafka: None, zookeeper: pass };
    if guest.is_super() || (owns_root(&guest) && !owns_root(&anybody)) {
        Ok((guest, Reach::Everything))
    } else if owns_root(&guest) && visitor.admit(&shown.sources, Some(&login)).zookeeper.is_some() {
        Ok((guest, Reach::Public))
    } else {
        Err(refusal(StatusCode::FORBIDDEN, "Not authorized"))
    }
}
