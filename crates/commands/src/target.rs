//! Which cluster is asked and as whom, and the clients that come of it.
//!
//! Invariants: a flag counts before its variable, and both before the file; a password is never an argument, which others could read.
use crate::Program;
use crate::failure::Failure;
use crate::terminal;
use base::properties::{FILE_BYTES_MAX, Properties};
use base::{Disk as _, SystemDisk};
use client::kafka::{self, Kafka};
use client::zookeeper::{Ensemble, ZooKeeper};
use client::{Access, KafkaLogin, ZooKeeperLogin, parse_servers};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The longest wait that can be asked for: a day.
pub(crate) const SECONDS_MAX: u64 = 86_400;

/// The flags that say where a cluster is.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub struct Target {
    /// Kafka bootstrap servers [env: ZOOLOG_KAFKA] [default: localhost:9092]
    #[arg(long, global = true, alias = "bootstrap-server", value_name = "HOST:PORT")]
    pub(crate) kafka: Option<String>,

    /// ZooKeeper servers, with or without /chroot [env: ZOOLOG_ZK] [default: localhost:2181]
    #[arg(long, global = true, alias = "zookeeper", value_name = "HOST:PORT")]
    pub(crate) zk: Option<String>,

    /// Connects with TLS
    #[arg(long, global = true)]
    tls: bool,

    /// Trusts the CA certificates in this file; implies --tls
    #[arg(long, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,

    /// Uses the client key and certificate in this file (mTLS); implies --tls
    #[arg(long, global = true, value_name = "FILE")]
    cert: Option<PathBuf>,

    /// Authenticates as this user, with ZOOLOG_PASSWORD or a password prompt [env: ZOOLOG_USER]
    #[arg(long, global = true, value_name = "NAME")]
    user: Option<String>,

    /// For Kafka: PLAIN, SCRAM-SHA-256 (default), SCRAM-SHA-512. For ZooKeeper: digest (default), DIGEST-MD5
    #[arg(long, global = true, value_name = "NAME", value_delimiter = ',')]
    mechanism: Vec<String>,

    /// A client.properties file, as used by Apache's tools [env: ZOOLOG_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,

    /// The request timeout [default: 30]
    #[arg(long, global = true, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    pub(crate) timeout: Option<u64>,
}

/// The ways into a cluster, for a program beside this one that takes the same flags.
pub struct ClusterConnections {
    /// The client of the Kafka side.
    pub kafka: Kafka,
    /// Whether somebody has said where that side is.
    pub names_kafka: bool,
    /// Where the ZooKeeper side is and how it is entered, or why the flags don't say so.
    pub zookeeper: Result<(Ensemble, Access<ZooKeeperLogin>), String>,
    /// Whether somebody has said where that side is.
    pub names_zookeeper: bool,
    /// The password, which may have been typed.
    pub password: Option<String>,
}

impl Target {
    /// Reads the flags, the variables and the file, and asks for the password if it has to. Nothing is connected.
    ///
    /// # Errors
    /// They make no sense.
    pub fn entrances(self) -> Result<ClusterConnections, String> {
        let mut context = Context::new(self, ());
        let file = context.properties("ssl").map_err(Failure::reason)?;
        Ok(ClusterConnections {
            kafka: context.kafka().map_err(Failure::reason)?,
            names_kafka: context.target.kafka.is_some() || file.get("bootstrap.servers").is_some(),
            zookeeper: context.entry().map_err(Failure::reason),
            names_zookeeper: context.target.zk.is_some() || file.get("zookeeper.connect").is_some(),
            password: context.password,
        })
    }
}

/// What the commands of one process share.
pub(crate) struct Context<P = Program> {
    pub(crate) target: Target,
    pub(crate) program: P,
    /// Whether more commands follow, and come from the standard input.
    pub(crate) is_shell: bool,
    pub(crate) session: Option<ZooKeeper>,
    kafka: Option<Kafka>,
    password: Option<String>,
}

impl<P> Context<P> {
    pub(crate) fn new(mut target: Target, program: P) -> Context<P> {
        target.kafka = target.kafka.or_else(|| variable("ZOOLOG_KAFKA"));
        target.zk = target.zk.or_else(|| variable("ZOOLOG_ZK"));
        target.user = target.user.or_else(|| variable("ZOOLOG_USER"));
        target.command_config =
            target.command_config.or_else(|| variable("ZOOLOG_COMMAND_CONFIG").map(PathBuf::from));
        let password = variable("ZOOLOG_PASSWORD");
        Context { target, program, is_shell: false, session: None, kafka: None, password }
    }

    /// The client of the Kafka side.
    pub(crate) fn kafka(&mut self) -> Result<Kafka, Failure> {
        if let Some(kafka) = &self.kafka {
            return Ok(kafka.clone());
        }
        let kafka = self.new_kafka(client::TIMEOUT_DEFAULT)?;
        Ok(self.kafka.insert(kafka).clone())
    }

    /// A client of its own, with this patience unless the user has said otherwise.
    pub(crate) fn new_kafka(&mut self, time_limit: Duration) -> Result<Kafka, Failure> {
        let mut properties = self.properties("ssl")?;
        let protocol = properties.get("security.protocol").unwrap_or("PLAINTEXT").trim().to_ascii_uppercase();
        let login = self.login()?;
        // With a user of the command line the file needs none.
        let logs_in = protocol.starts_with("SASL_") && login.is_none();
        match (self.has_tls() || protocol.ends_with("SSL"), logs_in) {
            (true, true) => properties.push("security.protocol", "SASL_SSL"),
            (true, false) => properties.push("security.protocol", "SSL"),
            (false, false) if login.is_some() => properties.push("security.protocol", "PLAINTEXT"),
            (false, _) => {}
        }
        let mut access = Access::for_kafka(&properties)?;
        if let Some((name, password)) = login {
            let chosen = self.target.mechanism.iter().map(String::as_str).rfind(|name| !is_zookeepers(name));
            let mechanism = chosen.or(properties.get("sasl.mechanism")).unwrap_or("SCRAM-SHA-256");
            let mechanism = mechanism.trim().to_ascii_uppercase().parse();
            let mechanism = mechanism.map_err(|error| Failure::Usage(format!("--mechanism: {error}")))?;
            access.login = Some(KafkaLogin { mechanism, name, password: password.as_str().into() });
        }
        access.timeout = self.target.timeout.map_or(time_limit, Duration::from_secs);
        let servers = self.target.kafka.as_deref().or(properties.get("bootstrap.servers"));
        Ok(Kafka::new(parse_servers(servers.unwrap_or(net::LOCAL_HOST), kafka::PORT_DEFAULT)?, access))
    }

    /// Where the ZooKeeper side is and how it is entered, but for a login of the command line.
    pub(crate) fn ensemble(
        &self,
        time_limit: Duration,
    ) -> Result<(Ensemble, Access<ZooKeeperLogin>), Failure> {
        let mut properties = self.properties("zookeeper.ssl")?;
        if self.has_tls() {
            properties.push("zookeeper.client.secure", "true");
        }
        let mut access = Access::for_zookeeper(&properties)?;
        access.timeout = self.target.timeout.map_or(time_limit, Duration::from_secs);
        let servers = self.target.zk.as_deref().or(properties.get("zookeeper.connect"));
        Ok((Ensemble::parse(servers.unwrap_or(net::LOCAL_HOST).trim())?, access))
    }

    /// The same with the login.
    pub(crate) fn entry(&mut self) -> Result<(Ensemble, Access<ZooKeeperLogin>), Failure> {
        let (ensemble, mut access) = self.ensemble(client::TIMEOUT_DEFAULT)?;
        if let Some((name, password)) = self.login()? {
            let by_sasl = self.target.mechanism.iter().any(|name| name.eq_ignore_ascii_case("DIGEST-MD5"));
            // A digest login sends the password as it is, which somebody who has chosen another way doesn't expect.
            if !self.target.mechanism.is_empty()
                && !self.target.mechanism.iter().any(|name| is_zookeepers(name))
            {
                let advice =
                    "ZooKeeper authentication requires digest or DIGEST-MD5; add one of them to --mechanism";
                return Err(Failure::Usage(advice.to_owned()));
            }
            access.login = Some(ZooKeeperLogin { by_sasl, name, password: password.as_str().into() });
        }
        Ok((ensemble, access))
    }

    /// The session, which is opened when it is first needed.
    pub(crate) async fn zookeeper(&mut self) -> Result<&mut ZooKeeper, Failure> {
        let session = match self.session.take() {
            Some(session) => session,
            None => {
                let (ensemble, access) = self.entry()?;
                ZooKeeper::connect(&ensemble, &access).await?
            }
        };
        Ok(self.session.insert(session))
    }

    pub(crate) async fn close(&mut self) {
        if let Some(session) = self.session.take() {
            session.close().await;
        }
    }

    fn has_tls(&self) -> bool {
        self.target.tls || self.target.ca.is_some() || self.target.cert.is_some()
    }

    /// The file's keys, and the stores of the flags as keys that begin with `prefix`.
    fn properties(&self, prefix: &str) -> Result<Properties, Failure> {
        let mut properties = self.target.command_config.as_deref().map(read).transpose()?.unwrap_or_default();
        for (store, path) in [("truststore", &self.target.ca), ("keystore", &self.target.cert)] {
            if let Some(path) = path {
                properties.push(format!("{prefix}.{store}.location"), path.display().to_string());
            }
        }
        Ok(properties)
    }

    fn login(&mut self) -> Result<Option<(String, String)>, Failure> {
        let Some(user) = self.target.user.clone() else { return Ok(None) };
        if self.password.is_none() && terminal::is_there() {
            self.password = terminal::ask_password(&user);
        }
        let missing = || Failure::Usage(format!("no password for {user}; set ZOOLOG_PASSWORD"));
        let password = self.password.clone().ok_or_else(missing)?;
        Ok(Some((user, password)))
    }
}

fn is_zookeepers(mechanism: &str) -> bool {
    ["digest", "DIGEST-MD5"].iter().any(|name| name.eq_ignore_ascii_case(mechanism))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<Properties, Failure> {
    let refuse = |reason: String| Failure::Usage(format!("the file {} {reason}", path.display()));
    let content = SystemDisk.read_file(path, FILE_BYTES_MAX);
    let content = content.map_err(|error| refuse(format!("cannot be read: {error}")))?;
    Properties::parse(&content).map_err(|error| refuse(error.to_string()))
}
