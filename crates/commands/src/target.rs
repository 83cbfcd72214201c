//! Selects the target cluster and credentials, and creates the clients.
//!
//! Invariants: flags take precedence over variables, variables over a profile, and all over the property file. A profile is
//! never combined with a variable that specifies another cluster. A password is never an argument, which other users could read.
use crate::Program;
use crate::contacted::Contacted;
use crate::failure::Failure;
use crate::output::warn;
use crate::{profile, terminal};
use base::properties::Properties;
use base64::Engine as _;
use client::admin_server::AdminServer;
use client::kafka::{self, Kafka};
use client::properties::value;
use client::registry::Registry;
use client::zookeeper::{Ensemble, ZooKeeper};
use client::{Access, KafkaLogin, ZooKeeperLogin, parse_servers};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The maximum timeout: one day.
pub(crate) const SECONDS_MAX: u64 = 86_400;

/// The flags that say where a cluster is.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub struct Target {
    /// Kafka bootstrap servers [env: ZOOLOG_KAFKA] [default: localhost:9092]
    #[arg(short = 'b', long, global = true, aliases = ["bootstrap-server", "bootstrap-servers", "brokers", "broker-list"], value_name = "HOST:PORT")]
    pub(crate) kafka: Option<String>,

    /// ZooKeeper servers, with or without /chroot [env: ZOOLOG_ZK] [default: localhost:2181]
    #[arg(long, global = true, alias = "zookeeper", value_name = "HOST:PORT")]
    pub(crate) zk: Option<String>,

    /// The HTTP ports of the nodes [env: ZOOLOG_ADMIN] [default: http://localhost:8080]
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) admin: Option<String>,

    /// Schema registry URLs [env: ZOOLOG_SCHEMA_REGISTRY] [default: the cluster's]
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) schema_registry: Option<String>,

    /// Uses the flags saved with `zoolog profile set` [env: ZOOLOG_PROFILE]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) profile: Option<String>,

    /// Connects with TLS
    #[arg(long, global = true)]
    pub(crate) tls: bool,

    /// Trusts the CA certificates in this file; implies --tls
    #[arg(long, global = true, alias = "cacert", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,

    /// Uses the client key and certificate in this file (mTLS); implies --tls
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,

    /// The client key in PEM format, if it is not in the --cert file
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cert_key: Option<PathBuf>,

    /// Authenticates as this user, with ZOOLOG_PASSWORD or a password prompt [env: ZOOLOG_USER]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) user: Option<String>,

    /// For Kafka: PLAIN, SCRAM-SHA-256 (default), SCRAM-SHA-512. For ZooKeeper: digest (default), DIGEST-MD5
    #[arg(long, global = true, value_name = "NAME", value_delimiter = ',')]
    pub(crate) mechanism: Vec<String>,

    /// A property file of a Java or librdkafka client [env: ZOOLOG_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,

    /// The request timeout [default: 30]
    #[arg(long, global = true, value_name = "SECONDS", value_parser = crate::units::seconds(1..=SECONDS_MAX))]
    pub(crate) timeout: Option<u64>,

    /// The content of `command_config`. It is read once, because it may be a pipe.
    #[arg(skip)]
    pub(crate) file: Properties,
}

/// The cluster connections, for a companion binary that takes the same flags.
pub struct ClusterConnections {
    /// The client of the Kafka side.
    pub kafka: Kafka,
    /// Whether the Kafka address was specified explicitly.
    pub names_kafka: bool,
    /// The ZooKeeper address and connection settings, or why the flags do not yield them.
    pub zookeeper: Result<(Ensemble, Access<ZooKeeperLogin>), String>,
    /// Whether the ZooKeeper address was specified explicitly.
    pub names_zookeeper: bool,
    /// The schema registry, which may turn out not to exist.
    pub registry: Registry,
    /// The password, which may have been typed.
    pub password: Option<String>,
}

impl Target {
    /// Completes the flags from the variables, the profile and the addresses in the property file.
    pub(crate) fn resolve(self) -> Result<Target, Failure> {
        let variables = Target {
            kafka: variable("ZOOLOG_KAFKA"),
            zk: variable("ZOOLOG_ZK"),
            admin: variable("ZOOLOG_ADMIN"),
            schema_registry: variable("ZOOLOG_SCHEMA_REGISTRY"),
            user: variable("ZOOLOG_USER"),
            command_config: variable("ZOOLOG_COMMAND_CONFIG").map(PathBuf::from),
            ..Target::default()
        };
        let mut target = if self.profile.is_some() { self } else { self.or(variables) };
        if target.profile.is_none() && !target.has_address() && target.command_config.is_none() {
            target.profile = variable("ZOOLOG_PROFILE").or(profile::default_name()?);
        }
        if let Some(name) = target.profile.clone() {
            target = target.or(profile::load(&name)?);
        }
        if let Some(path) = &target.command_config {
            let file = read(path)?;
            client::properties::warnings(&file)
                .iter()
                .for_each(|it| warn(format!("{}: {it}", path.display())));
            target.kafka = target.kafka.or(value(&file, "bootstrap.servers").map(str::to_owned));
            target.zk = target.zk.or(value(&file, "zookeeper.connect").map(str::to_owned));
            target.file = file;
        }
        Ok(target)
    }

    /// Takes the flags that are not set from `other`.
    pub(crate) fn or(self, other: Target) -> Target {
        Target {
            kafka: self.kafka.or(other.kafka),
            zk: self.zk.or(other.zk),
            admin: self.admin.or(other.admin),
            schema_registry: self.schema_registry.or(other.schema_registry),
            profile: self.profile.or(other.profile),
            tls: self.tls || other.tls,
            ca: self.ca.or(other.ca),
            cert_key: self.cert_key.or(other.cert_key.filter(|_| self.cert.is_none())),
            cert: self.cert.or(other.cert),
            user: self.user.or(other.user),
            mechanism: if self.mechanism.is_empty() { other.mechanism } else { self.mechanism },
            command_config: self.command_config.or(other.command_config),
            timeout: self.timeout.or(other.timeout),
            file: self.file,
        }
    }

    /// Whether a cluster is specified. If so, a default address may belong to another cluster.
    pub(crate) fn has_address(&self) -> bool {
        self.kafka.is_some() || self.zk.is_some() || self.admin.is_some()
    }

    /// The value of an address flag, or its default.
    fn address<'a>(&self, given: Option<&'a str>, flag: &str) -> Result<&'a str, Failure> {
        match (given, &self.profile) {
            (None, Some(name)) if self.has_address() => Err(Failure::Usage(format!(
                "the profile {name} has no {flag} address; add one with `zoolog profile set {name} {flag} HOST:PORT`"
            ))),
            _ => Ok(given.unwrap_or(net::LOCAL_HOST).trim()),
        }
    }

    /// The addresses, TLS settings and mechanisms as client properties, for a program that connects on behalf of other users.
    /// `login.mechanisms` lists the mechanisms of both protocols.
    ///
    /// # Errors
    /// There are credentials, whose permissions those users would get.
    pub fn anonymous_properties(self) -> Result<Properties, String> {
        let context = Context::new(self.resolve().map_err(Failure::reason)?, ());
        let (target, mut properties) = (&context.target, context.properties("ssl"));
        let is_credential = |key: &str| {
            [
                "keystore",
                ".key.",
                "ssl.certificate.",
                "jaas",
                "sasl.user",
                "sasl.password",
                "auth.",
                "sasl.oauth",
            ]
            .iter()
            .any(|part| key.to_ascii_lowercase().contains(part))
        };
        let key = properties.effective().map(|it| it.key.as_str()).find(|key| is_credential(key));
        if let Some(name) =
            target.user.as_ref().map(|_| "--user").or(target.cert.as_ref().map(|_| "--cert")).or(key)
        {
            return Err(format!("each client authenticates with its own password; remove {name}"));
        }
        let mut mechanisms = target.mechanism.clone();
        let protocol = value(&properties, "security.protocol").unwrap_or_default().to_ascii_uppercase();
        if protocol.starts_with("SASL_") && mechanisms.iter().all(|name| is_zookeepers(name)) {
            mechanisms.push(value(&properties, "sasl.mechanism").unwrap_or("SCRAM-SHA-256").to_owned());
        }
        properties.push("login.mechanisms", mechanisms.join(","));
        let has_tls = context.has_tls() || protocol.ends_with("SSL");
        properties.push("security.protocol", if has_tls { "SSL" } else { "PLAINTEXT" });
        if context.has_tls() {
            properties.push("zookeeper.client.secure", "true");
        }
        if let Some(path) = &target.ca {
            properties.push("zookeeper.ssl.truststore.location", path.display().to_string());
        }
        let address = |given, flag| target.address(given, flag).map_err(Failure::reason);
        properties.push("bootstrap.servers", address(target.kafka.as_deref(), "--kafka")?);
        if target.zk.is_some() || target.kafka.is_none() {
            properties.push("zookeeper.connect", address(target.zk.as_deref(), "--zk")?);
        }
        if let Some(urls) = &target.schema_registry {
            properties.push("schema.registry.url", urls);
        }
        Ok(properties)
    }

    /// Reads the flags, the variables and the file, and prompts for the password if necessary. It does not connect.
    pub fn connections(self) -> Result<ClusterConnections, String> {
        let mut context = Context::new(self.resolve().map_err(Failure::reason)?, ());
        Ok(ClusterConnections {
            kafka: context.kafka().map_err(Failure::reason)?,
            names_kafka: context.target.kafka.is_some(),
            zookeeper: context.entry().map_err(Failure::reason),
            names_zookeeper: context.target.zk.is_some(),
            registry: context.registry().map_err(Failure::reason)?,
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
    pub(crate) contacted: Contacted,
    kafka: Option<Kafka>,
    password: Option<String>,
}

impl<P> Context<P> {
    pub(crate) fn new(target: Target, program: P) -> Context<P> {
        let password = variable("ZOOLOG_PASSWORD");
        Context {
            target,
            program,
            is_shell: false,
            session: None,
            contacted: Contacted::default(),
            kafka: None,
            password,
        }
    }

    /// The client of the Kafka side.
    pub(crate) fn kafka(&mut self) -> Result<Kafka, Failure> {
        if let Some(kafka) = &self.kafka {
            return Ok(kafka.clone());
        }
        let kafka = self.new_kafka(client::TIMEOUT_DEFAULT)?;
        Ok(self.kafka.insert(kafka).clone())
    }

    /// The schema registry of the flags or the property file, or else that of the cluster.
    pub(crate) fn registry(&mut self) -> Result<Registry, Failure> {
        let kafka = self.kafka()?;
        let urls = self.target.schema_registry.as_deref().or(value(&self.target.file, "schema.registry.url"));
        Ok(Registry::for_cluster(kafka, urls.filter(|it| !it.is_empty()), self.properties("ssl"))?)
    }

    /// A separate client, with this timeout unless the user has set one.
    pub(crate) fn new_kafka(&mut self, time_limit: Duration) -> Result<Kafka, Failure> {
        let mut properties = self.properties("ssl");
        let protocol =
            value(&properties, "security.protocol").unwrap_or("PLAINTEXT").trim().to_ascii_uppercase();
        let login = self.login()?;
        // If the command line specifies a user, the file needs no credentials.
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
            let mechanism = chosen.or(value(&properties, "sasl.mechanism")).unwrap_or("SCRAM-SHA-256");
            let mechanism = mechanism.trim().to_ascii_uppercase().parse();
            let mechanism = mechanism.map_err(|error| Failure::Usage(format!("--mechanism: {error}")))?;
            access.login = Some(KafkaLogin::Password { mechanism, name, password: password.as_str().into() });
        }
        access.timeout = self.target.timeout.map_or(time_limit, Duration::from_secs);
        let servers = self.target.address(self.target.kafka.as_deref(), "--kafka")?;
        let kafka = Kafka::new(parse_servers(servers, kafka::PORT_DEFAULT)?, access);
        self.contacted.set_kafka(&kafka);
        Ok(kafka)
    }

    /// The ZooKeeper address and connection settings, without credentials from the command line.
    pub(crate) fn ensemble(
        &self,
        time_limit: Duration,
    ) -> Result<(Ensemble, Access<ZooKeeperLogin>), Failure> {
        let mut properties = self.properties("zookeeper.ssl");
        if self.has_tls() {
            properties.push("zookeeper.client.secure", "true");
        }
        let mut access = Access::for_zookeeper(&properties)?;
        access.timeout = self.target.timeout.map_or(time_limit, Duration::from_secs);
        let servers = self.target.address(self.target.zk.as_deref(), "--zk")?;
        let ensemble = Ensemble::parse(servers)?;
        self.contacted.set_zookeeper(&ensemble.servers, &access);
        Ok((ensemble, access))
    }

    /// The same, with the credentials.
    pub(crate) fn entry(&mut self) -> Result<(Ensemble, Access<ZooKeeperLogin>), Failure> {
        let (ensemble, mut access) = self.ensemble(client::TIMEOUT_DEFAULT)?;
        if let Some((name, password)) = self.login()? {
            let by_sasl = self.target.mechanism.iter().any(|name| name.eq_ignore_ascii_case("DIGEST-MD5"));
            // Digest authentication sends the password in clear text, which a user who chose another mechanism does not expect.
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

    /// The HTTP ports, at least one. They use Basic authentication if there are credentials.
    pub(crate) fn admin_servers(&mut self, timeout: Duration) -> Result<Vec<AdminServer>, Failure> {
        if self.target.admin.is_none() && self.target.has_address() {
            return Err(Failure::Usage(
                "specify the HTTP port of a node, as in --admin http://HOST:8080".to_owned(),
            ));
        }
        if self.target.zk.is_some() || !self.target.has_address() {
            // A failure of an HTTP request is diagnosed through the ZooKeeper port.
            let _only_recorded = self.ensemble(timeout);
        }
        let encode =
            |(name, password)| base64::engine::general_purpose::STANDARD.encode(format!("{name}:{password}"));
        let login = self.credentials()?.map(|it| format!("Basic {}", encode(it)).as_str().into());
        let timeout = self.target.timeout.map_or(timeout, Duration::from_secs);
        let mut properties = self.properties("ssl");
        let prefers_tls = self.has_tls()
            || value(&properties, "security.protocol")
                .is_some_and(|it| it.to_ascii_uppercase().ends_with("SSL"));
        properties.push("security.protocol", "SSL");
        let servers = self.target.admin.as_deref().unwrap_or(net::LOCAL_HOST).split(',').map(|url| {
            let has_tls = url
                .trim()
                .split_once("://")
                .map_or(prefers_tls, |(scheme, _)| !scheme.eq_ignore_ascii_case("http"));
            let tls = if has_tls { Access::for_kafka(&properties)?.tls } else { None };
            Ok(AdminServer::new(url, Access { tls, login: login.clone(), timeout })?)
        });
        servers.collect()
    }

    /// The user name and password of the flags, or else of the property file.
    pub(crate) fn credentials(&mut self) -> Result<Option<(String, String)>, Failure> {
        if self.target.user.is_some() {
            return self.login();
        }
        let login = match Access::for_zookeeper(&self.properties("zookeeper.ssl"))?.login {
            Some(login) => Some((login.name, login.password)),
            None => match Access::for_kafka(&self.properties("ssl"))?.login {
                Some(KafkaLogin::Password { name, password, .. }) => Some((name, password)),
                _ => None,
            },
        };
        Ok(login.map(|(name, password)| (name, password.expose().to_owned())))
    }

    pub(crate) async fn close(&mut self) {
        if let Some(session) = self.session.take() {
            session.close().await;
        }
    }

    fn has_tls(&self) -> bool {
        self.target.tls
            || self.target.ca.is_some()
            || self.target.cert.is_some()
            || self.target.cert_key.is_some()
    }

    /// The file's keys, and the stores of the flags as keys that begin with `prefix`.
    fn properties(&self, prefix: &str) -> Properties {
        let Target { ca, cert, cert_key, file, .. } = &self.target;
        let mut properties = file.clone();
        if cert.is_some() {
            properties.push(format!("{prefix}.key.location"), "");
        }
        for (store, path) in [("truststore", ca), ("keystore", cert), ("key", cert_key)] {
            if let Some(path) = path {
                properties.push(format!("{prefix}.{store}.location"), path.display().to_string());
            }
        }
        properties
    }

    fn login(&mut self) -> Result<Option<(String, String)>, Failure> {
        let Some(user) = self.target.user.clone() else { return Ok(None) };
        if self.password.is_none() && terminal::is_interactive() {
            self.password = terminal::prompt_password(&format!("Password for {user}"));
        }
        let missing = || Failure::Usage(format!("no password for {user}; set ZOOLOG_PASSWORD"));
        let password = self.password.clone().ok_or_else(missing)?;
        Ok(Some((user, password)))
    }
}

fn is_zookeepers(mechanism: &str) -> bool {
    ["digest", "DIGEST-MD5"].iter().any(|name| name.eq_ignore_ascii_case(mechanism))
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn read(path: &Path) -> Result<Properties, Failure> {
    let refuse = |reason: String| Failure::Usage(format!("the file {} {reason}", path.display()));
    let mut file = std::fs::File::open(path).map_err(|error| refuse(format!("cannot be read: {error}")))?;
    Properties::read(&mut file).map_err(|error| refuse(error.to_string()))
}
