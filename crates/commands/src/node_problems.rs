//! The part of `status` that shows the problems which nodes report about themselves.
//!
//! A broker gives the details to a client with DESCRIBE on the cluster. `srvr` lists only their kinds, because it needs no authentication.
use client::kafka::NodeProblem;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most messages that are printed for one kind of problem on one node. JSON has all of them.
const MESSAGES_MAX: usize = 5;

/// The problems by node and kind. A kind without entries is known only from `srvr`.
#[derive(Default)]
pub(crate) struct NodeProblems(BTreeMap<(i32, String), Vec<NodeProblem>>);

impl NodeProblems {
    /// Adds the problems from a broker's DescribeLogDirs response.
    pub(crate) fn add_details(&mut self, node: i32, problems: Vec<NodeProblem>) {
        for problem in problems {
            self.0.entry((node, problem.kind.to_string())).or_default().push(problem);
        }
    }

    /// Adds the kinds from a response to `srvr`, which may have a line such as `Problems of node 3: one_kind, another_kind`.
    pub(crate) fn add_kinds(&mut self, response: &str) {
        let parse = |line| {
            let (node, kinds) = str::strip_prefix(line, "Problems of node ")?.split_once(": ")?;
            Some((node.parse::<i32>().ok()?, kinds))
        };
        if let Some((node, kinds)) = response.lines().find_map(parse) {
            for kind in kinds.split(", ") {
                self.0.entry((node, kind.to_owned())).or_default();
            }
        }
    }

    /// The lines for stderr.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((node, kind), details) in &self.0 {
            lines.extend(details.iter().take(MESSAGES_MAX).map(|it| format!("node {node}: {}", it.message)));
            if details.is_empty() {
                lines.push(format!(
                    "node {node} reports the problem {kind}; its log and its console have the details"
                ));
            } else if details.len() > MESSAGES_MAX {
                let more = details.len() - MESSAGES_MAX;
                lines.push(format!(
                    "node {node}: {more} more of the kind {kind}; `zoolog status -o json` lists them"
                ));
            }
        }
        lines
    }

    /// The rows for JSON output.
    pub(crate) fn rows(&self) -> Value {
        let mut rows = Vec::new();
        for ((node, kind), details) in &self.0 {
            let row = |it: Option<&NodeProblem>| json!({"node": node, "kind": kind, "subject": it.map(|it| &*it.subject), "message": it.map(|it| &*it.message)});
            rows.extend(details.iter().map(Some).chain(details.is_empty().then_some(None)).map(row));
        }
        rows.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_printed_only_if_its_details_are_unknown() {
        let problem =
            |n: usize| NodeProblem { kind: "disk".into(), subject: "".into(), message: n.to_string().into() };
        let mut problems = NodeProblems::default();
        problems.add_kinds("Mode: leader\n");
        assert_eq!(problems.rows(), json!([]));
        problems.add_details(2, (0..7).map(problem).collect());
        problems.add_kinds("Mode: leader\nProblems of node 2: clock, disk\n");
        let lines = problems.lines();
        assert!(lines[0].starts_with("node 2 reports the problem clock;"), "{lines:?}");
        assert_eq!(lines[1..3], ["node 2: 0", "node 2: 1"]);
        assert!(
            matches!(&lines[6..], [last] if last.starts_with("node 2: 2 more of the kind disk")),
            "{lines:?}"
        );
        assert_eq!(problems.rows().as_array().map(Vec::len), Some(8));
    }
}
