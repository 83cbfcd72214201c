//! Authorization by Kafka's ACLs. The subjects `T-key` and `T-value` follow topic `T`, and all others follow the cluster.
//!
//! A client that may read a subject may also read the subjects that it references, because decoding needs them. So a new schema
//! may reference only subjects that its author may read.
use crate::Result;
use crate::error::require;
use crate::records::Setting;
use crate::request::{Operation, Request};
use crate::state::State;
use schemas::subject;
use security::authorizer::AclOperation::{self, Alter, AlterConfigs, Delete, Describe, Write};
use std::collections::HashSet;
use std::sync::Arc;

type Authorizer = dyn Fn(AclOperation, Option<&str>) -> bool + Send + Sync;

/// The permissions of a client.
#[derive(Clone)]
pub struct Access(Arc<Authorizer>);

impl Access {
    /// `allows` decides on an operation on a topic, or on the cluster if there is no topic.
    pub fn new(allows: impl Fn(AclOperation, Option<&str>) -> bool + Send + Sync + 'static) -> Access {
        Access(Arc::new(allows))
    }

    /// Whether the client may read a subject, regardless of which subjects reference it.
    pub fn may_read_directly(&self, subject: &str) -> bool {
        self.may(Describe, subject::topic(subject))
    }

    /// ALTER on the cluster allows everything, because it allows changing the ACLs.
    fn may(&self, operation: AclOperation, topic: Option<&str>) -> bool {
        (self.0)(operation, topic) || (self.0)(Alter, None)
    }

    pub(crate) fn may_read(&self, state: &State, subject: &str) -> bool {
        if self.may_read_directly(subject) {
            return true;
        }
        let (mut pending, mut seen) = (vec![subject], HashSet::new());
        while let Some(target) = pending.pop() {
            for referrer in
                state.referrers(target).map(|it| it.subject.as_str()).filter(|it| seen.insert(*it))
            {
                if self.may_read_directly(referrer) {
                    return true;
                }
                pending.push(referrer);
            }
        }
        false
    }

    pub(crate) fn require_read(&self, state: &State, subject: &str) -> Result<()> {
        if self.may_read(state, subject) { Ok(()) } else { self.require(Describe, subject::topic(subject)) }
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
        let resource = || topic.map_or_else(|| "the cluster".to_owned(), |it| format!("topic {it}"));
        require!(
            self.may(operation, topic),
            FORBIDDEN,
            "The request requires {} on {}.",
            operation.name(),
            resource()
        );
        Ok(())
    }
}
