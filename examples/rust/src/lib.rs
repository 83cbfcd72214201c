//! Gives a test its own Kafka cluster, ZooKeeper ensemble and schema registry.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::Value;

/// A running `zoolog dev --temporary`. Dropping it stops the server and removes its data.
pub struct Zoolog {
    server: Child,
    responses: BufReader<ChildStdout>,
    ready: Value,
}

impl Zoolog {
    /// Runs `$ZOOLOG_BIN`, or `zoolog` from the PATH, and waits until it is ready. Arguments such as `--nodes=3` are passed to it.
    pub fn start(arguments: &[&str]) -> io::Result<Zoolog> {
        let mut server = Command::new(env::var_os("ZOOLOG_BIN").unwrap_or("zoolog".into()))
            .args(["dev", "--temporary", "-o", "json"])
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let responses = BufReader::new(server.stdout.take().expect("stdout is piped"));
        let mut zoolog = Zoolog { server, responses, ready: Value::Null };
        zoolog.ready = zoolog.read()?;
        Ok(zoolog)
    }

    /// The value of `kafka`, `zookeeper`, `schema_registry` or `http`.
    pub fn address(&self, name: &str) -> &str {
        self.ready[name].as_str().unwrap_or_else(|| panic!("zoolog has no address `{name}`"))
    }

    /// Runs a command, such as `{"command": "kill", "node": 1}`, and waits until it has taken effect.
    pub fn send(&mut self, command: &Value) -> io::Result<Value> {
        writeln!(self.server.stdin.as_mut().expect("stdin is piped"), "{command}")?;
        self.read()
    }

    fn read(&mut self) -> io::Result<Value> {
        let mut line = String::new();
        if self.responses.read_line(&mut line)? == 0 {
            return Err(io::Error::other(format!("zoolog ended with {}", self.server.wait()?)));
        }
        let response: Value = serde_json::from_str(&line)?;
        match response["error"].as_str() {
            Some(message) => Err(io::Error::other(message)),
            None => Ok(response),
        }
    }
}

impl Drop for Zoolog {
    fn drop(&mut self) {
        // `wait` closes the server's input, which stops it.
        let _ = self.server.wait();
    }
}
