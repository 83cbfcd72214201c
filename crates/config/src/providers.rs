//! Configuration providers (KIP-297), which resolve references such as `${file:/etc/secrets.properties:password}` so that
//! passwords can stay out of the main configuration files.
//!
//! `config.providers` lists the providers, and a class name selects what each reads. They apply to both ZooKeeper and Kafka keys.
//!
//! Invariants: a reference to a configured provider is resolved, or the node does not start. Other text is unchanged. No message
//! contains a resolved value.
use super::diagnostic::{Diagnostic, Entry};
use super::loading::Loading;
use base::Disk;
use base::properties::{FILE_BYTES_MAX, Properties};
use security::JavaPattern;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The key that lists the providers. It is also the prefix of their own keys.
const KEY: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// The comma-separated directories from which files may be read.
const ALLOWED_PATHS: &str = "param.allowed.paths";
/// A regular expression for the environment variables that may be read.
const ALLOWLIST: &str = "param.allowlist.pattern";

/// What a provider reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// A key of a properties file: `${NAME:/path:key}`.
    File,
    /// An environment variable: `${NAME:VARIABLE}`.
    Environment,
    /// A whole file: `${NAME:/directory:file}`.
    Directory,
}

impl Source {
    fn of_class(class: &str) -> Option<Source> {
        match class.strip_prefix(PACKAGE)? {
            "FileConfigProvider" => Some(Source::File),
            "EnvVarConfigProvider" => Some(Source::Environment),
            "DirectoryConfigProvider" => Some(Source::Directory),
            _ => None,
        }
    }
}

struct Provider {
    /// None for a class that is not built in. That is an error only if a value uses it.
    source: Option<Source>,
    allowlist: Option<JavaPattern>,
    /// The allowed directories. If it is empty, all are allowed.
    allowed: Vec<PathBuf>,
}

impl Loading {
    /// Replaces references with their values.
    pub(super) fn resolve_variables(&mut self, disk: &dyn Disk) {
        let is_of_providers = |entry: &Entry| {
            entry.key.strip_prefix(KEY).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let (about, mut entries): (Vec<Entry>, Vec<Entry>) =
            std::mem::take(&mut self.entries).into_iter().partition(is_of_providers);
        let providers = self.providers(&about);
        // The list of providers is also a broker key.
        entries.extend(about.into_iter().filter(|entry| entry.key == KEY));
        for entry in &mut entries {
            match resolved(&entry.value, &providers, disk) {
                Ok(value) => entry.value = value,
                Err(reason) => self.refuse_at(&entry.origin, format!("{}: {reason}", entry.key)),
            }
        }
        self.entries = entries;
    }

    fn providers(&mut self, about: &[Entry]) -> BTreeMap<String, Provider> {
        let Some(named) = about.iter().find(|entry| entry.key == KEY) else { return BTreeMap::new() };
        let mut providers = BTreeMap::new();
        for name in named.value.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let own = |key: &str| about.iter().find(|entry| entry.key == format!("{KEY}.{name}.{key}"));
            let source = own("class").and_then(|entry| Source::of_class(entry.value.trim()));
            if source.is_none() {
                let text =
                    format!("{KEY}.{name}.class is not a built-in provider, so values cannot use {name}");
                self.warnings.push(Diagnostic { origin: Some(named.origin.clone()), text });
            }
            let allowlist = own(ALLOWLIST).and_then(|entry| {
                JavaPattern::new(entry.value.trim())
                    .map_err(|reason| self.refuse_at(&entry.origin, format!("{}: {reason}", entry.key)))
                    .ok()
            });
            let limits = about.iter().filter(|entry| {
                entry.key.starts_with(&format!("{KEY}.{name}.param."))
                    && source.is_some()
                    && ![ALLOWED_PATHS, ALLOWLIST].iter().any(|known| entry.key.ends_with(known))
            });
            for limit in limits {
                self.refuse_at(&limit.origin, format!("{} is not supported; remove it", limit.key));
            }
            let allowed =
                own(ALLOWED_PATHS).map(|entry| entry.value.split(',').map(str::trim).map(PathBuf::from));
            let allowed = allowed.into_iter().flatten().filter(|path| !path.as_os_str().is_empty()).collect();
            providers.insert(name.to_owned(), Provider { source, allowlist, allowed });
        }
        providers
    }
}

/// The text with its references resolved.
fn resolved(text: &str, providers: &BTreeMap<String, Provider>, disk: &dyn Disk) -> Result<String, String> {
    let mut done = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once("${") {
        let named = behind.split_once('}').and_then(|(variable, after)| {
            let (name, place) = variable.split_once(':')?;
            Some((providers.get(name)?, variable, place, after))
        });
        done.push_str(before);
        match named {
            Some((provider, variable, place, after)) => {
                done.push_str(
                    &provider.read(place, disk).map_err(|reason| format!("${{{variable}}} {reason}"))?,
                );
                rest = after;
            }
            None => {
                done.push_str("${");
                rest = behind;
            }
        }
    }
    done.push_str(rest);
    Ok(done)
}

impl Provider {
    fn read(&self, place: &str, disk: &dyn Disk) -> Result<String, String> {
        let unset = || "refers to a value that is not set".to_owned();
        let source = self.source.ok_or_else(|| format!("needs a provider whose class is {PACKAGE}FileConfigProvider, EnvVarConfigProvider or DirectoryConfigProvider"))?;
        if source == Source::Environment {
            if self.allowlist.as_ref().is_some_and(|pattern| !pattern.matches(place)) {
                return Err(format!("does not match {ALLOWLIST}"));
            }
            return std::env::var(place).map_err(|_| unset());
        }
        let (path, key) = place.rsplit_once(':').ok_or("must have the form ${NAME:PATH:KEY}")?;
        let path = match source {
            Source::Directory => Path::new(path).join(key),
            _ => PathBuf::from(path),
        };
        let leaves = path.components().any(|part| part == std::path::Component::ParentDir);
        if leaves || !(self.allowed.is_empty() || self.allowed.iter().any(|dir| path.starts_with(dir))) {
            return Err(format!("is outside of {ALLOWED_PATHS}"));
        }
        let content =
            disk.read_file(&path, FILE_BYTES_MAX).map_err(|error| format!("cannot be read: {error}"))?;
        if source == Source::Directory {
            let text = String::from_utf8(content).map_err(|_| "is not valid UTF-8")?;
            // Editors add a trailing newline.
            return Ok(text.trim_end_matches(['\r', '\n']).to_owned());
        }
        let properties = Properties::parse(&content).map_err(|error| error.to_string())?;
        let found = properties.effective().find(|property| property.key == key);
        found.map(|property| property.value.clone()).ok_or_else(unset)
    }
}

#[cfg(test)]
mod tests {
    use crate::load::load;
    use base::SystemDisk;

    const FILE: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";
    const DIR: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    const ENVIRONMENT: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";

    /// The resolved value of `broker.rack`.
    fn rack(value: &str, more: &[(&str, &str)]) -> Result<Option<String>, String> {
        let pairs = [
            ("config.providers", "file, dir,env"),
            ("config.providers.file.class", FILE),
            ("config.providers.dir.class", DIR),
            ("config.providers.env.class", ENVIRONMENT),
            ("broker.rack", value),
        ];
        let pairs: Vec<_> =
            pairs.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        match load(&SystemDisk, &[], &pairs, &[]) {
            Ok(config) => {
                assert!(config.warnings.is_empty(), "{:?}", config.warnings);
                Ok(config.broker.rack.clone())
            }
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")),
        }
    }

    #[test]
    fn references_are_resolved_from_their_sources() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("secrets"), "password=secret-1\nother=x\n").expect("a file");
        let shown = dir.path().display().to_string();
        let path = std::env::var("PATH").expect("every process has it");
        for (value, wanted) in [
            (format!("${{file:{shown}/secrets:password}}"), "secret-1"),
            (format!("a-${{file:{shown}/secrets:password}}-${{file:{shown}/secrets:other}}"), "a-secret-1-x"),
            (format!("${{dir:{shown}:secrets}}"), "password=secret-1\nother=x"),
            ("${env:PATH}".to_owned(), path.as_str()),
            ("${nobody:x} ${ $ ${}".to_owned(), "${nobody:x} ${ $ ${}"),
        ] {
            assert_eq!(rack(&value, &[]), Ok(Some(wanted.to_owned())), "{value}");
        }
        let allowlist = "config.providers.env.param.allowlist.pattern";
        assert_eq!(rack("${env:PATH}", &[(allowlist, ".*")]), Ok(Some(path)));
        let allowed = ("config.providers.file.param.allowed.paths", "/nowhere");
        for (value, more, reason) in [
            (format!("${{file:{shown}/secrets:missing}}"), &[][..], "is not set"),
            (format!("${{file:{shown}/missing:x}}"), &[], "cannot be read"),
            ("${env:ZOOLOG_HAS_NO_SUCH_VARIABLE}".to_owned(), &[], "is not set"),
            (format!("${{file:{shown}/secrets:password}}"), &[allowed], "allowed.paths"),
            (
                "${env:PATH}".to_owned(),
                &[("config.providers.env.class", "com.example.Vault")],
                "EnvVarConfigProvider",
            ),
            ("${env:PATH}".to_owned(), &[(allowlist, "A.*")], "does not match"),
            ("x".to_owned(), &[(allowlist, "(")], "allowlist.pattern"),
            ("x".to_owned(), &[("config.providers.env.param.other", "1")], "not supported"),
        ] {
            let error = rack(&value, more).expect_err(reason);
            assert!(error.contains(reason) && !error.contains("secret-1"), "{error}");
        }
    }
}
