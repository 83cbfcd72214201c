//! `zoolog init`: writes the files of a secured cluster. `layout` has their content, and `certificates` the CA.
//!
//! Invariants: no existing file is changed, so a second run keeps the CA and the password, and adds what is missing. A directory that was
//! written for other hosts is rejected before anything is written. Only the owner can read a file with a key or a password.
//! Tested in `compat/manual/test_secured_cluster.py`.
mod certificates;
mod layout;

use anyhow::{Context as _, Result, bail, ensure};
use base::properties::Properties;
use base::{Random as _, SystemRandom};
use certificates::Authority;
use layout::{Cluster, NodeFiles};
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

pub(crate) const HELP: &str = "\
Writes the files of a secured cluster into the directory NAME: a CA, a configuration and a certificate for \
each node, and the administrator's credentials. It also saves the profile NAME.

Every port gets TLS and authentication, and the schema registry is on. The first three nodes are the voters. \
If all hosts are localhost, the nodes get different ports and run from the directory itself.

Existing files are kept. To add a node, repeat the command with one more host. To renew a certificate, delete \
its node.pem and repeat the command.";

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog init prod zoo1.example.com zoo2.example.com zoo3.example.com
  zoolog init trial localhost localhost localhost";

const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// The arguments of `init`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Init {
    /// The name of the directory and of the profile
    #[arg(value_parser = parse_name)]
    name: String,
    /// The name or IP address at which clients and other nodes reach each node
    #[arg(required = true, value_name = "HOST", num_args = 1..=100, value_parser = parse_host)]
    hosts: Vec<String>,
    /// Where each host will have its node's files [default: /etc/zoolog]
    #[arg(long, value_name = "DIR", value_parser = parse_absolute)]
    config_dir: Option<PathBuf>,
    /// Where each host will store data [default: /var/lib/zoolog]
    #[arg(long, value_name = "DIR", value_parser = parse_absolute)]
    data_dir: Option<PathBuf>,
}

/// A name has no dots, so that a host is not mistaken for it.
fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_valid =
        (1..=40).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    match is_valid && text != net::LOCAL_HOST {
        true => Ok(text.to_owned()),
        false => {
            Err("expected a name for the cluster before the hosts, of up to 40 letters, digits, '_' and '-'")
        }
    }
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let is_name = text.split('.').all(is_label) && !text.chars().all(|c| c.is_ascii_digit() || c == '.');
    match text.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        Ok(address) if !address.is_unspecified() => Ok(address.to_string()),
        Err(_) if is_name => Ok(text.to_ascii_lowercase()),
        _ => Err("expected the name or IP address of one host, without a port"),
    }
}

fn parse_absolute(text: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(text)).filter(|path| path.is_absolute()).ok_or("expected an absolute path")
}

pub(crate) fn run(init: Init) -> ExitCode {
    let (reason, code) = match Cluster::new(init).map(|cluster| write_all(&cluster)) {
        Ok(Ok(report)) => {
            let _unread = std::io::stdout().write_all(report.as_bytes());
            return ExitCode::SUCCESS;
        }
        Ok(Err(error)) => (error, crate::FAILED),
        Err(error) => (error, crate::USAGE),
    };
    eprintln!("zoolog: {reason:#}");
    ExitCode::from(code)
}

/// Returns the text for the user.
fn write_all(cluster: &Cluster) -> Result<String> {
    let (directory, nodes) = (&cluster.directory, cluster.nodes());
    nodes.iter().try_for_each(check_existing)?;
    let (ca_key, ca, password) =
        (directory.join("ca.key"), directory.join("ca.pem"), directory.join("admin.password"));
    if let Some(node) = nodes.iter().find(|node| node.directory.exists())
        && let Some(missing) = [&ca_key, &ca, &password].into_iter().find(|path| !path.exists())
    {
        bail!(
            "{} is missing, and a new one would not match {}; restore it, or choose another name",
            missing.display(),
            node.directory.display()
        );
    }
    ensure!(ca_key.exists() || !ca.exists(), "{} has no key beside it; choose another name", ca.display());
    commands::save_new_profile(&cluster.name, &cluster.profile(), &directory.join("admin.properties"))
        .map_err(anyhow::Error::msg)?;
    let mut files = Files::default();
    let authority = Authority::new(&cluster.name, &files.ensure(&ca_key, SECRET, certificates::new_key)?)
        .with_context(|| format!("{} is not a private key", ca_key.display()))?;
    let ca = files.ensure(&ca, PUBLIC, || authority.certificate())?;
    let password = files.ensure(&password, SECRET, || Ok(new_password()))?;
    let password = password.trim_end();
    ensure!(
        !password.is_empty() && password.chars().all(|c| c.is_ascii_graphic() && !"\"\\$".contains(c)),
        "admin.password must be one word of ASCII characters other than \", \\ and $"
    );
    files.ensure(&directory.join("admin.jaas.conf"), SECRET, || Ok(layout::client_jaas(password)))?;
    files.ensure(&directory.join("admin.properties"), SECRET, || Ok(cluster.admin_properties(password)))?;
    for node in &nodes {
        files.ensure(&node.directory.join("zoolog.properties"), PUBLIC, || Ok(node.properties.clone()))?;
        files.ensure(&node.directory.join("node.pem"), SECRET, || authority.issue(&node.host))?;
        files.ensure(&node.directory.join("ca.pem"), PUBLIC, || Ok(ca.clone()))?;
        files.ensure(&node.directory.join("jaas.conf"), SECRET, || Ok(layout::server_jaas(password)))?;
    }
    let summary = match files.written {
        0 => format!("All files in {} exist, and were kept.", cluster.name),
        1 => format!("Wrote 1 file to {0}. The profile is {0}.", cluster.name),
        count => format!("Wrote {count} files to {0}. The profile is {0}.", cluster.name),
    };
    Ok(format!("{summary}\n{}", cluster.next_steps()))
}

/// Rejects a configuration that was written for other hosts.
fn check_existing(node: &NodeFiles) -> Result<()> {
    let path = node.directory.join("zoolog.properties");
    let Ok(existing) = fs::read(&path) else { return Ok(()) };
    let existing = Properties::parse(&existing).with_context(|| format!("cannot read {}", path.display()))?;
    let wanted = Properties::parse(node.properties.as_bytes())?;
    for key in ["advertised.listeners", "controller.quorum.voters"] {
        ensure!(
            existing.get(key) == wanted.get(key),
            "{} has another value of {key}; pass the same hosts in the same order, or choose another name",
            path.display()
        );
    }
    Ok(())
}

fn new_password() -> String {
    let mut bytes = [0; 16];
    SystemRandom.fill(&mut bytes);
    format!("{:032x}\n", u128::from_be_bytes(bytes))
}

/// Counts the files that were missing.
#[derive(Default)]
struct Files {
    written: usize,
}

impl Files {
    /// The content of a file, which is created if it is missing. It appears complete or not at all.
    fn ensure(&mut self, path: &Path, mode: u32, content: impl FnOnce() -> Result<String>) -> Result<String> {
        if path.exists() {
            return fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()));
        }
        let (content, parent) = (content()?, path.parent().unwrap_or(Path::new(".")));
        let write = || -> std::io::Result<()> {
            fs::create_dir_all(parent)?;
            let mut file = tempfile::NamedTempFile::new_in(parent)?;
            file.write_all(content.as_bytes())?;
            file.as_file().set_permissions(fs::Permissions::from_mode(mode))?;
            file.as_file().sync_all()?;
            file.persist_noclobber(path)?;
            fs::File::open(parent)?.sync_all()
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        self.written += 1;
        Ok(content)
    }
}
