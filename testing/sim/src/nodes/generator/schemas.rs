//! A client of the schema registry. Each schema is new, so it must get a new ID, and that ID must keep its meaning.
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::judge::Occasion;
use super::model::{Check, Number, Schema, Subject, WriteId};
use super::simulation::{Ended, Simulation, run_in};
use registry::{Access, Request};
use security::authorizer::AclOperation;
use serde_json::{Value, json};
use std::net::IpAddr;

/// The error is the HTTP status, or 0 without a response, and the message.
pub(super) type Response = Result<Value, (u16, String)>;

/// The body of a request with a schema of this size. Schemas of different sizes are incompatible.
pub(super) fn definition(number: WriteId, size: u32) -> Value {
    json!({"schema": json!({"type": "fixed", "name": format!("schema_{number}_"), "size": size}).to_string()})
}

impl Occasion {
    /// Whether the operator was told that a write to the registry from this time may be lost.
    pub(super) fn may_lose_schema(&self, sent_ms: u64) -> bool {
        match self {
            Occasion::Failover(failover) => {
                failover.names_partition(registry::TOPIC, 0)
                    || failover.was_held(registry::TOPIC)
                    || failover.covers(sent_ms)
            }
            _ => self.reports(registry::TOPIC),
        }
    }
}

/// A client of a cluster without an authorizer.
struct Anonymous;

impl registry::Client for Anonymous {
    fn is_allowed(&self, _: AclOperation, _: Option<&str>) -> bool {
        true
    }

    fn log_denial(&self, _: AclOperation, _: Option<&str>) {}

    fn audited_as(&self) -> Option<(String, IpAddr)> {
        None
    }
}

impl Simulation {
    pub(super) fn call_registry(
        &mut self,
        node: usize,
        request: Result<Request, registry::Error>,
        ms: u64,
    ) -> Result<Response, Ended> {
        let request = request.expect("the route exists");
        let call = self.serving(node).and_then(|process| {
            let registry = process.kafka()?.registry()?;
            Some(run_in(process, ms, async move { registry.handle(request, &Access::new(Anonymous)).await }))
        });
        let response = call.map(|call| self.complete(call)).transpose()?.flatten();
        Ok(match response {
            Some(Ok(body)) => Ok(serde_json::from_str(&body).expect("the response is JSON")),
            Some(Err(error)) => Err((error.error_code.status(), error.message)),
            None => Err((0, "no response".to_owned())),
        })
    }

    pub(super) fn register_schema(&mut self, node: usize) -> Outcome {
        let cluster = node / self.setup.nodes;
        if cluster != self.active {
            return skipped();
        }
        let (number, sent_ms) = (self.model.borrow_mut().next_id(), self.hosts.now_ms);
        let body = definition(number, 1).to_string();
        let request = Request::new("POST", &format!("/subjects/subject-{number}/versions"), body.into());
        let result =
            self.call_registry(node, request, if self.is_calm(cluster) { PROGRESS_MS } else { ATTEMPT_MS })?;
        self.changed_ms = self.hosts.now_ms;
        match result {
            Ok(response) => {
                let (id, mut model) =
                    (response["id"].as_i64().expect("it has an ID"), self.model.borrow_mut());
                let above = model.highest(Number::SchemaId);
                model.issue(Number::SchemaId, id, above);
                if model.lost_schema_ids.contains(&id) {
                    model.report(Check::NumberReused, format!("the lost schema ID {id} was issued again"));
                }
                let schema =
                    Schema { number, sent_ms, states: vec![Subject::Live(None)], replaced: Vec::new() };
                if let Some(earlier) = model.history.schemas.insert(id, schema) {
                    model.report(Check::NumberReused, format!("schema ID {id} was that of {earlier:?}"));
                }
                done(cluster)
            }
            Err((_, message)) => {
                if self.is_calm(cluster) {
                    self.report(
                        Check::NoProgress,
                        format!("without any fault, a new schema gets: {message}"),
                    );
                }
                Ok(message)
            }
        }
    }

    /// Compares the state of a subject with the model, and adopts it. Returns whether it is permanently deleted, and may be.
    fn check_subject(
        &mut self,
        node: usize,
        (id, schema): (i64, &Schema),
        occasion: &Occasion,
    ) -> Result<bool, Ended> {
        if !self.model.borrow().has_changed_subjects {
            return Ok(false);
        }
        let found = match self.read_subject(node, schema.number)? {
            Ok(found) => found,
            Err(message) => {
                self.report(
                    Check::SchemaLost,
                    format!("for the subject of ID {id}, node {node} says: {message}"),
                );
                return Ok(false);
            }
        };
        let is_allowed = schema.allows(found, occasion);
        let check = match (found, schema.states[0]) {
            (Subject::Live(_), Subject::Live(_)) => Check::SettingLost,
            (Subject::Deleted, _) | (_, Subject::Live(_)) => Check::SchemaLost,
            _ => Check::DeletedDataReturns,
        };
        let may_be_lost = found == Subject::Deleted && occasion.may_lose_schema(schema.sent_ms);
        if !is_allowed && !may_be_lost {
            self.report(
                check,
                format!("the subject of schema {id} is {found:?} instead of {:?}", schema.states),
            );
        }
        self.model.borrow_mut().history.schemas.entry(id).and_modify(|it| it.states = vec![found]);
        Ok(is_allowed && found == Subject::Deleted)
    }

    /// Looks up every ID at the cluster that orders the writes, and gives up those that are lost.
    pub(super) fn check_schemas(&mut self, occasion: &Occasion) -> Result<(), Ended> {
        let (schemas, nodes) =
            (self.model.borrow().history.schemas.clone(), self.hosts.nodes_of(self.active));
        let may_differ = self.model.borrow().may_repeat_schema_ids
            && matches!(occasion, Occasion::Failover(it) if !it.is_of_one_history);
        for ((id, schema), node) in schemas.into_iter().zip(nodes.cycle()) {
            let Schema { number, sent_ms, .. } = schema;
            let is_deleted = self.check_subject(node, (id, &schema), occasion)?;
            let may_be_lost = occasion.may_lose_schema(sent_ms);
            if may_be_lost {
                // A lookup by ID does not read the log first, so it can still find a schema that the log has lost. The model would
                // then require that schema from now on. This request makes the node read the log.
                let request = Request::new("GET", "/subjects", Default::default());
                let _subjects = self.call_registry(node, request, 2 * PROGRESS_MS)?;
            }
            let request = Request::new("GET", &format!("/schemas/ids/{id}"), Default::default());
            match self.call_registry(node, request, 2 * PROGRESS_MS)? {
                Ok(found) if found.to_string().contains(&format!("schema_{number}_")) => {
                    if is_deleted {
                        self.report(Check::DeletedDataReturns, format!("the deleted schema {id} is {found}"));
                    }
                    continue;
                }
                // The ID stays in the model unless the registry may never have had it.
                Err((404, _)) if is_deleted && !occasion.may_undo_schema_change(sent_ms) => continue,
                // The standby still has the schema that had this ID before a restore or an accepted loss.
                Ok(_) if may_be_lost && may_differ => {}
                Ok(found) => {
                    self.report(Check::NumberReused, format!("schema ID {id} is {found}, and was {number}"))
                }
                Err((404, _)) if may_be_lost => {}
                Err((_, message)) => {
                    self.report(Check::SchemaLost, format!("for ID {id}, node {node} says: {message}"))
                }
            }
            self.model.borrow_mut().history.schemas.remove(&id);
        }
        let (mut model, is_loss) = (self.model.borrow_mut(), matches!(occasion, Occasion::Loss { .. }));
        model.may_repeat_schema_ids |= is_loss;
        if is_loss || may_differ {
            let remaining = model.history.schemas.keys().copied().collect();
            model.numbers.insert(Number::SchemaId, remaining);
            model.lost_schema_ids.clear();
        } else if model.history.schemas.is_empty() {
            let lost = model.numbers.remove(&Number::SchemaId).unwrap_or_default();
            model.lost_schema_ids.extend(lost);
        }
        Ok(())
    }
}
