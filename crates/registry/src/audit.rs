//! The audit log of changes. The node that receives a request logs it, because only that node knows the client.
use crate::records::Setting;
use crate::request::Operation;
use crate::{Code, Request, Result};
use serde_json::Value;

/// A change in progress. It is logged when it is dropped, so also if the client disconnects before the outcome is known.
pub(crate) struct Event {
    fields: Vec<(&'static str, String)>,
    result: &'static str,
}

impl Event {
    /// Returns `None` unless the request is a change. `client` is its principal and its address.
    pub(crate) fn begin((user, ip): (String, std::net::IpAddr), request: &Request) -> Option<Event> {
        let operation = match request.operation {
            Operation::Register => "register",
            Operation::DeleteSubject => "deleteSubject",
            Operation::DeleteVersion => "deleteVersion",
            Operation::Put(Setting::Config) => "setConfig",
            Operation::Reset(Setting::Config) => "deleteConfig",
            Operation::Put(Setting::Mode) => "setMode",
            Operation::Reset(Setting::Mode) => "deleteMode",
            _ => return None,
        };
        let mut fields = vec![("user", user), ("ip", ip.to_string()), ("operation", operation.to_owned())];
        fields.extend((!request.subject.is_empty()).then(|| ("subject", request.subject.clone())));
        fields.extend(request.version.filter(|it| *it > 0).map(|it| ("version", it.to_string())));
        fields.extend(
            (request.method == "DELETE" && request.flag("permanent"))
                .then(|| ("permanent", "true".to_owned())),
        );
        Some(Event { fields, result: "invoked" })
    }

    pub(crate) fn end(&mut self, request: &Request, outcome: &Result<String>) {
        let response = match outcome {
            Ok(response) => serde_json::from_str(response).unwrap_or(Value::Null),
            Err(error) => {
                self.fields.push(("error_code", crate::records::to_json(&error.error_code)));
                self.result = if error.error_code == Code::OUTCOME_UNKNOWN { "invoked" } else { "failure" };
                return;
            }
        };
        self.result = "success";
        match request.operation {
            Operation::DeleteVersion if request.version.is_some_and(|it| it < 0) => {
                self.fields.push(("version", response.to_string()))
            }
            Operation::Register | Operation::Put(_) => {
                for name in ["version", "id", "compatibility", "normalize", crate::records::VALIDATES, "mode"]
                {
                    let value = response
                        .get(name)
                        .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
                    self.fields.extend(value.map(|it| (name, it)));
                }
            }
            _ => {}
        }
    }

    /// Has the tab-separated fields of ZooKeeper's audit log. A value cannot look like another field or line.
    pub(crate) fn line(&self) -> String {
        let fields = self
            .fields
            .iter()
            .map(|(name, value)| format!("{name}={}\t", value.replace(char::is_control, "")));
        fields.chain([format!("result={}", self.result)]).collect()
    }
}

impl Drop for Event {
    fn drop(&mut self) {
        tracing::info!(target: "schema.registry.audit", "{}", self.line());
    }
}
