//! Authorization by Kafka's ACLs. The subjects `T-key` and `T-value` follow topic `T`, and all others follow the cluster.
//!
//! A client that may read a subject may also read the versions that it references, because decoding needs them, but nothing else
//! of their subjects. A new reference extends the access of all readers, so it requires direct access to its target.
use crate::audit::Event;
use crate::records::{Setting, Version};
use crate::request::{LATEST, Operation, Request};
use crate::state::State;
use crate::{Code, Error, Result};
use schemas::subject;
use security::authorizer::AclOperation::{self, Alter, AlterConfigs, Delete, Describe, Write};
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

/// A client as the authorizer sees it. A resource is a topic, or the cluster if there is none.
pub trait Client: Send + Sync {
    /// Decides without logging a denial, because most decisions only filter a list or have an alternative.
    fn is_allowed(&self, operation: AclOperation, topic: Option<&str>) -> bool;

    /// Logs that a request has failed for lack of this permission.
    fn log_denial(&self, operation: AclOperation, topic: Option<&str>);

    /// Its principal and its address, if its changes go into the audit log.
    fn audited_as(&self) -> Option<(String, IpAddr)>;
}

/// The permissions of a client.
#[derive(Clone)]
pub struct Access(Arc<dyn Client>);

/// The error for a missing permission.
pub(crate) fn denied(operation: AclOperation, topic: Option<&str>) -> Error {
    let resource = topic.map_or_else(|| "the cluster".to_owned(), |it| format!("topic {it}"));
    let error = Code::FORBIDDEN.with(format!("The request requires {} on {resource}.", operation.name()));
    Error { denial: Some((operation, topic.map(str::to_owned))), ..error }
}

impl Access {
    /// The permissions of this client.
    pub fn new(client: impl Client + 'static) -> Access {
        Access(Arc::new(client))
    }

    /// Whether the client may read a subject, regardless of which subjects reference it.
    pub fn may_read_directly(&self, subject: &str) -> bool {
        self.may(Describe, subject::topic(subject))
    }

    /// Logs that a request has failed because the client may not read a subject.
    pub fn log_read_denial(&self, subject: &str) {
        self.0.log_denial(Describe, subject::topic(subject));
    }

    /// Logs the final error of a request if it is a denial.
    pub(crate) fn log_denial(&self, error: &Error) {
        error.denial.iter().for_each(|(operation, topic)| self.0.log_denial(*operation, topic.as_deref()));
    }

    pub(crate) fn audit(&self, request: &Request) -> Option<Event> {
        Event::begin(self.0.audited_as()?, request)
    }

    /// ALTER on the cluster allows everything, because it allows changing the ACLs.
    fn may(&self, operation: AclOperation, topic: Option<&str>) -> bool {
        self.0.is_allowed(operation, topic) || self.0.is_allowed(Alter, None)
    }

    pub(crate) fn may_read(&self, state: &State, version: &Version) -> bool {
        let (mut pending, mut seen) = (vec![version], HashSet::new());
        while let Some(target) = pending.pop() {
            if self.may_read_directly(&target.subject) {
                return true;
            }
            pending.extend(state.referrers_of(target).filter(|it| seen.insert(it.offset)).map(|it| &**it));
        }
        false
    }

    pub(crate) fn require_subject(&self, subject: &str) -> Result<()> {
        self.require(Describe, subject::topic(subject))
    }

    /// A reference does not open [`LATEST`], because that would reveal whether later versions exist.
    pub(crate) fn require_version(&self, state: &State, subject: &str, number: i32) -> Result<()> {
        let is_open =
            number != LATEST && state.version(subject, number).is_some_and(|it| self.may_read(state, it));
        if is_open { Ok(()) } else { self.require_subject(subject) }
    }

    /// A reference that another version of the subject has already is not new.
    pub(crate) fn require_references(&self, state: &State, new: &Version) -> Result<()> {
        let is_known = |subject: &str, number| {
            state
                .version(subject, number)
                .is_some_and(|it| state.referrers_of(it).any(|it| it.subject == new.subject))
        };
        new.targets().try_for_each(|(subject, number)| {
            self.require_subject(&subject)
                .or_else(|error| if is_known(&subject, number) { Ok(()) } else { Err(error) })
        })
    }

    /// Modes and imports need ALTER on the cluster, because an import chooses IDs, which all subjects share.
    pub(crate) fn require_change(&self, request: &Request, is_import: bool) -> Result<()> {
        match (request.operation, subject::topic(&request.subject).filter(|_| !is_import)) {
            (Operation::Put(Setting::Mode) | Operation::Reset(Setting::Mode), _) | (_, None) => {
                self.require(Alter, None)
            }
            (Operation::Register, topic) => self.require(Write, topic),
            (Operation::Put(_) | Operation::Reset(_), topic) => self.require(AlterConfigs, topic),
            (_, topic) => self.require(Delete, topic),
        }
    }

    fn require(&self, operation: AclOperation, topic: Option<&str>) -> Result<()> {
        if self.may(operation, topic) { Ok(()) } else { Err(denied(operation, topic)) }
    }
}
