//! `zoolog schema delete` and `zoolog schema compatibility --set`, each for the subject of one schema.
//!
//! Invariant: an acknowledged change may be undone only by a loss that is reported. The ID of a deleted schema stays in the model.
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::judge::Occasion;
use super::model::{Check, Schema, Subject, WriteId};
use super::schemas::{Response, definition};
use super::simulation::{Ended, Simulation};
use super::steps::Compatibility;
use registry::Request;
use serde_json::{Value, json};

impl Schema {
    /// Whether a subject may be in this state.
    pub(super) fn allows(&self, found: Subject, occasion: &Occasion) -> bool {
        let mut replaced = self.replaced.iter().filter(|(state, _)| *state == found);
        self.states.contains(&found)
            || matches!(occasion, Occasion::Failover(it) if !it.is_of_one_history && found != Subject::Deleted)
            || replaced.any(|(_, sent_ms)| occasion.may_undo_schema_change(*sent_ms))
    }
}

impl Occasion {
    /// Whether a change of the registry may be lost. It may not if the link has since had no lag.
    pub(super) fn may_undo_schema_change(&self, sent_ms: u64) -> bool {
        let is_copied = matches!(self, Occasion::Failover(it) if sent_ms < it.offsets_copied_ms);
        self.may_lose_schema(sent_ms) && !is_copied
    }
}

impl Simulation {
    fn request_at(
        &mut self,
        node: usize,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Response, Ended> {
        let request = Request::new(method, path, body.map(|it| it.to_string()).unwrap_or_default().into());
        let ms = if self.is_calm(self.active) { 2 * PROGRESS_MS } else { ATTEMPT_MS };
        self.call_registry(node, request, ms)
    }

    /// The ID and the number of a schema whose subject is in a known state that `applies` accepts. `age` counts from the highest ID.
    fn select_schema(
        &self,
        node: usize,
        age: usize,
        applies: impl Fn(Subject) -> bool,
    ) -> Option<(i64, WriteId)> {
        let model = self.model.borrow();
        let schemas = model.history.schemas.iter().rev().filter(|_| node / self.setup.nodes == self.active);
        let known = schemas.filter(|(_, it)| matches!(it.states[..], [state] if applies(state)));
        known.cycle().nth(age).map(|(id, it)| (*id, it.number))
    }

    /// Sends a request that leads to `state`. Returns its error.
    fn change_subject(
        &mut self,
        node: usize,
        (id, state): (i64, Subject),
        (method, path, body): (&str, &str, Option<Value>),
    ) -> Result<Option<String>, Ended> {
        let (sent_ms, must_succeed) = (self.hosts.now_ms, self.is_calm(self.active));
        let error = self.request_at(node, method, path, body)?.err();
        {
            let model = &mut *self.model.borrow_mut();
            model.has_changed_subjects = true;
            let schema = model.history.schemas.get_mut(&id).expect("it was selected");
            schema.replaced.extend(schema.states.iter().map(|it| (*it, sent_ms)));
            schema.states.retain(|_| error.is_some());
            schema.states.push(state);
        }
        self.changed_ms = self.hosts.now_ms;
        let Some((_, message)) = error else { return Ok(None) };
        self.await_late_attempts(sent_ms, false)?;
        Ok(Some(self.judge_refusal(&message, must_succeed)))
    }

    /// Deletes a subject, or its only version. Like the command, a permanent deletion begins with a soft one.
    pub(super) fn delete_schema(
        &mut self,
        node: usize,
        age: usize,
        is_permanent: bool,
        names_version: bool,
    ) -> Outcome {
        let applies =
            |state| matches!(state, Subject::Live(_)) || (is_permanent && state == Subject::SoftDeleted);
        let Some((id, number)) = self.select_schema(node, age, applies) else { return skipped() };
        let path = format!("/subjects/subject-{number}{}", if names_version { "/versions/1" } else { "" });
        let is_live = self.model.borrow().history.schemas[&id].states != [Subject::SoftDeleted];
        let soft = is_live.then(|| (Subject::SoftDeleted, path.clone()));
        let permanent = is_permanent.then(|| (Subject::Deleted, format!("{path}?permanent=true")));
        for (state, path) in soft.into_iter().chain(permanent) {
            if let Some(error) = self.change_subject(node, (id, state), ("DELETE", &path, None))? {
                return Ok(error);
            }
        }
        done(self.active)
    }

    /// Sets the level of a subject. Only the level `NONE` may then accept a schema of another size.
    pub(super) fn set_compatibility(&mut self, node: usize, age: usize, level: Compatibility) -> Outcome {
        let selected = self.select_schema(node, age, |state| matches!(state, Subject::Live(_)));
        let Some((id, number)) = selected else { return skipped() };
        let path = format!("/config/subject-{number}");
        let request = ("PUT", path.as_str(), Some(json!({"compatibility": level.as_str()})));
        if let Some(error) = self.change_subject(node, (id, Subject::Live(Some(level))), request)? {
            return Ok(error);
        }
        let path = format!("/compatibility/subjects/subject-{number}/versions/latest");
        if let Ok(response) = self.request_at(node, "POST", &path, Some(definition(number, 2)))?
            && response["is_compatible"] != (level == Compatibility::None)
        {
            self.report(Check::SettingLost, format!("at the level {level:?}, another size gets {response}"));
        }
        done(self.active)
    }

    /// The state of a schema's subject, or the error of a request. A subject that does not exist counts as deleted.
    pub(super) fn read_subject(
        &mut self,
        node: usize,
        number: WriteId,
    ) -> Result<Result<Subject, String>, Ended> {
        let versions = format!("/subjects/subject-{number}/versions");
        let paths = [format!("{versions}?deleted=true"), versions, format!("/config/subject-{number}")];
        let mut last = Value::Null;
        for (path, if_absent) in
            paths.iter().zip([Subject::Deleted, Subject::SoftDeleted, Subject::Live(None)])
        {
            match self.request_at(node, "GET", path, None)? {
                Ok(response) => last = response,
                Err((404, _)) => return Ok(Ok(if_absent)),
                Err((_, message)) => return Ok(Err(message)),
            }
        }
        let level = Compatibility::ALL.into_iter().find(|it| last["compatibilityLevel"] == it.as_str());
        Ok(level.map(|it| Subject::Live(Some(it))).ok_or_else(|| format!("the configuration is {last}")))
    }
}
