//! `profile`: named sets of connection flags, each in a property file whose keys are the flag names.
//!
//! Invariant: a profile contains no password.
use crate::failure::Failure;
use crate::files::{NewFile, unwritable};
use crate::output::Output;
use crate::target::{self, SECONDS_MAX, Target, variable};
use crate::terminal::Confirmation;
use base::properties::Properties;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// The file with the name of the default profile.
const DEFAULT_FILE: &str = "default";

/// The arguments of `profile`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Profiles {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the profiles
    #[command(alias = "ls")]
    List,
    /// Shows the flags of a profile
    Show {
        /// The profile
        name: String,
    },
    /// Saves the given connection flags in a new or existing profile
    #[command(aliases = ["create", "add"])]
    Set {
        /// The profile
        name: String,
    },
    /// Selects the profile for commands that specify no cluster
    Use {
        /// The profile
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Selects no profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Deletes a profile
    #[command(alias = "rm")]
    Delete {
        /// The profile
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Profiles {
    pub(crate) fn run(self, flags: Target, out: &mut Output) -> Result<(), Failure> {
        let directory = directory()?;
        match self.action {
            Action::List => {
                let files = fs::read_dir(&directory).into_iter().flatten().flatten();
                let mut names: Vec<String> = files
                    .filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(".properties")?.to_owned()))
                    .collect();
                names.sort();
                let default = default_name()?;
                let rows = names.iter().map(|name| {
                    let Target { kafka, zk, user, .. } = load(name)?;
                    Ok(json!({"profile": name, "default": default.as_ref() == Some(name), "kafka": kafka, "zk": zk, "user": user}))
                });
                out.show(&rows.collect::<Result<Value, Failure>>()?)
            }
            Action::Show { name } => {
                let mut fields = json!({"profile": name, "file": path(&name)?.display().to_string()});
                for entry in to_properties(load(&name)?).entries() {
                    fields[entry.key.replace('-', "_")] = entry.value.as_str().into();
                }
                out.show(&fields)
            }
            Action::Set { name } => {
                let path = path(&name)?;
                if flags == Target::default() || flags.profile.is_some() {
                    return Err(Failure::Usage(
                        "specify the flags to save, such as --kafka and --zk, but not --profile".to_owned(),
                    ));
                }
                let merged = if path.exists() { flags.or(load(&name)?) } else { flags };
                merged
                    .kafka
                    .as_deref()
                    .map(|it| client::parse_servers(it, client::kafka::PORT_DEFAULT))
                    .transpose()?;
                merged.zk.as_deref().map(client::zookeeper::Ensemble::parse).transpose()?;
                fs::create_dir_all(&directory).map_err(|error| unwritable(&directory, &error))?;
                NewFile::create(&path)?.commit(to_properties(merged).to_text().as_bytes())?;
                out.done(&format!("Saved profile {name}."), &json!({"profile": name, "saved": true}))
            }
            Action::Use { name, .. } => {
                name.as_deref().map(load).transpose()?;
                set_default(name.as_deref())?;
                let sentence = format!("The default profile is {}.", name.as_deref().unwrap_or("not set"));
                out.done(&sentence, &json!({"default": name}))
            }
            Action::Delete { name, confirmation } => {
                let path = existing_path(&name)?;
                confirmation.to(&format!("delete the profile {name}"))?;
                if default_name()?.as_ref() == Some(&name) {
                    set_default(None)?;
                }
                fs::remove_file(&path).map_err(|error| unwritable(&path, &error))?;
                out.done(&format!("Deleted profile {name}."), &json!({"profile": name, "deleted": true}))
            }
        }
    }
}

/// Saves the profile of `zoolog init`, given the values of `--kafka`, `--zk` and `--admin`. An existing profile is kept if it has the
/// same `command_config`, and is otherwise an error.
pub fn save_new_profile(
    name: &str,
    [kafka, zk, admin]: &[String; 3],
    command_config: &Path,
) -> Result<(), String> {
    let save = || {
        let (directory, path) = (directory()?, path(name)?);
        if path.exists() {
            return match load(name)?.command_config.as_deref() == Some(command_config) {
                true => Ok(()),
                false => Err(Failure::Failed(format!(
                    "the profile {name} exists for other files; choose another name, or run `zoolog profile delete {name}`"
                ))),
            };
        }
        let [kafka, zk, admin] = [kafka, zk, admin].map(|address| Some(address.clone()));
        let target =
            Target { kafka, zk, admin, command_config: Some(command_config.to_owned()), ..Target::default() };
        fs::create_dir_all(&directory).map_err(|error| unwritable(&directory, &error))?;
        NewFile::create(&path)?.commit(to_properties(target).to_text().as_bytes())
    };
    save().map_err(Failure::reason)
}

fn directory() -> Result<PathBuf, Failure> {
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")? + "/.config"));
    let base = base.ok_or_else(|| Failure::Usage("profiles require HOME or XDG_CONFIG_HOME".to_owned()))?;
    Ok(PathBuf::from(base).join("zoolog/profiles"))
}

fn path(name: &str) -> Result<PathBuf, Failure> {
    if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)) {
        return Err(Failure::Usage(format!(
            "invalid profile name {name:?}; use letters, digits, '.', '_' and '-'"
        )));
    }
    Ok(directory()?.join(format!("{name}.properties")))
}

fn existing_path(name: &str) -> Result<PathBuf, Failure> {
    let missing = || Failure::Missing(format!("there is no profile {name}; see `zoolog profile list`"));
    Some(path(name)?).filter(|path| path.exists()).ok_or_else(missing)
}

/// The profile that `profile use` selected.
pub(crate) fn default_name() -> Result<Option<String>, Failure> {
    let Some(file) = directory().ok().map(|it| it.join(DEFAULT_FILE)).filter(|it| it.exists()) else {
        return Ok(None);
    };
    Ok(target::read(&file)?.get("profile").filter(|it| !it.is_empty()).map(str::to_owned))
}

fn set_default(name: Option<&str>) -> Result<(), Failure> {
    if default_name()?.as_deref() == name {
        return Ok(());
    }
    NewFile::create(&directory()?.join(DEFAULT_FILE))?
        .commit(format!("profile={}\n", name.unwrap_or_default()).as_bytes())
}

pub(crate) fn load(name: &str) -> Result<Target, Failure> {
    // Scripts take exit code 3 to mean that the topic or znode does not exist.
    let path = existing_path(name).map_err(|failure| Failure::Usage(failure.reason()))?;
    let mut target = Target { profile: Some(name.to_owned()), ..Target::default() };
    for entry in target::read(&path)?.effective() {
        let invalid =
            |what: &str| Failure::Usage(format!("{}:{}: {what} {}", path.display(), entry.line, entry.key));
        let value = entry.value.trim().to_owned();
        match &*entry.key {
            "kafka" => target.kafka = Some(value),
            "zk" => target.zk = Some(value),
            "admin" => target.admin = Some(value),
            "schema-registry" => target.schema_registry = Some(value),
            "user" => target.user = Some(value),
            "ca" => target.ca = Some(value.into()),
            "cert" => target.cert = Some(value.into()),
            "cert-key" => target.cert_key = Some(value.into()),
            "command-config" => target.command_config = Some(value.into()),
            "mechanism" => target.mechanism = value.split(',').map(|it| it.trim().to_owned()).collect(),
            "tls" => {
                target.tls =
                    value.to_ascii_lowercase().parse().map_err(|_| invalid("expected true or false for"))?
            }
            "timeout" => {
                let seconds = crate::units::seconds(1..=SECONDS_MAX)(&value).ok();
                target.timeout = Some(seconds.ok_or_else(|| invalid("expected seconds for"))?);
            }
            _ => return Err(invalid("there is no connection flag named")),
        }
    }
    Ok(target)
}

pub(crate) fn to_properties(target: Target) -> Properties {
    let Target {
        kafka,
        zk,
        admin,
        schema_registry,
        profile: _,
        file: _,
        tls,
        ca,
        cert,
        cert_key,
        user,
        mechanism,
        command_config,
        timeout,
    } = target;
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path).display().to_string();
    let mut properties = Properties::new();
    for (key, value) in [
        ("kafka", kafka),
        ("zk", zk),
        ("admin", admin),
        ("schema-registry", schema_registry),
        ("tls", tls.then(|| "true".to_owned())),
        ("ca", ca.map(absolute)),
        ("cert", cert.map(absolute)),
        ("cert-key", cert_key.map(absolute)),
        ("user", user),
        ("mechanism", (!mechanism.is_empty()).then(|| mechanism.join(","))),
        ("command-config", command_config.map(absolute)),
        ("timeout", timeout.map(|it| it.to_string())),
    ] {
        if let Some(value) = value {
            properties.push(key, value);
        }
    }
    properties
}
