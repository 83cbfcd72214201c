//! The log levels of this process's components, which can be changed at run time.
//!
//! The binary installs a function that applies the levels, and the admin APIs read and change them here. Invariant: a change is
//! applied completely before it becomes visible. If nothing is installed, as in tests, there are no loggers.
use base::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// A log level, from least to most verbose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Problems that an operator must fix.
    Error,
    /// Conditions that may need attention.
    Warn,
    /// Occasional events.
    Info,
    /// Details for troubleshooting.
    Debug,
    /// Everything.
    Trace,
}

/// The levels of all components.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Levels {
    /// The default level; `None` disables logging.
    pub root: Option<Level>,
    /// The components, each with its own level if it has one.
    pub parts: BTreeMap<String, Option<Level>>,
}

/// Logger names that also apply to a module with another name: those that cover several crates, and Kafka's.
pub const ALIASES: [(&str, &str); 8] = [
    ("broker", "coordinators"),
    ("peers", "net::calls"),
    ("zoolog", "config"),
    ("kafka.controller", "controller"),
    ("kafka.coordinator.group", "coordinators::groups"),
    ("kafka.coordinator.transaction", "coordinators::transactions"),
    ("kafka.log", "log"),
    ("org.apache.kafka.coordinator.group", "coordinators::groups"),
];

/// The other module that a logger name applies to.
fn aliased_module(name: &str) -> Option<String> {
    ALIASES.iter().rev().find_map(|(alias, module)| {
        let rest = name.strip_prefix(alias).filter(|rest| rest.is_empty() || rest.starts_with("::"))?;
        Some(format!("{module}{rest}"))
    })
}

/// Adds the modules that the names are aliases of. A module's own level takes precedence.
pub fn with_aliases<'a, L: Copy>(levels: impl Iterator<Item = (&'a str, L)>) -> BTreeMap<String, L> {
    let own: BTreeMap<String, L> = levels.map(|(name, level)| (name.to_owned(), level)).collect();
    let mut all = BTreeMap::new();
    all.extend(own.iter().filter_map(|(name, level)| Some((aliased_module(name)?, *level))));
    all.extend(own);
    all
}

impl Levels {
    /// The levels that are set, by target prefix.
    pub fn by_target(&self) -> BTreeMap<String, Level> {
        with_aliases(self.parts.iter().filter_map(|(name, level)| Some((name.as_str(), (*level)?))))
    }

    /// The effective level of a logger: that of the longest prefix of its target.
    pub fn of(&self, part: &str) -> Option<Level> {
        // Kafka's names are not targets themselves.
        let module = aliased_module(part).filter(|_| part.contains('.'));
        let target = module.as_deref().unwrap_or(part);
        let prefixes = self.by_target().into_iter().filter(|(name, _)| target.starts_with(name));
        prefixes.max_by_key(|(name, _)| name.len()).map(|(_, level)| level).or(self.root)
    }
}

/// Applies levels.
type Apply = Box<dyn Fn(&Levels) + Send + Sync>;

static LOGGERS: OnceLock<(Mutex<Levels>, Apply)> = OnceLock::new();

/// Installs the initial levels and the function that applies changes. Only the first call has an effect.
pub fn install(levels: Levels, apply: impl Fn(&Levels) + Send + Sync + 'static) {
    // A second call finds logging already set up.
    let _taken = LOGGERS.set((Mutex::new(levels), Box::new(apply)));
}

/// The current levels.
pub fn levels() -> Option<Levels> {
    LOGGERS.get().map(|(levels, _)| levels.lock().clone())
}

/// Changes the levels and applies them.
pub fn change(change: impl FnOnce(&mut Levels)) {
    if let Some((levels, apply)) = LOGGERS.get() {
        let mut levels = levels.lock();
        change(&mut levels);
        apply(&levels);
    }
}
