//! How much the parts of this process tell about what they do, and changing that while it runs.
//!
//! The process installs what carries levels out; whoever serves operators asks and changes them here. Invariant: a change is carried out as a whole
//! before anybody sees it. Without an installation there are no loggers, as in a test.
use base::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// How much is told, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// What an operator must mend.
    Error,
    /// What may need looking after.
    Warn,
    /// What happens at times.
    Info,
    /// What helps to find a fault.
    Debug,
    /// Everything.
    Trace,
}

/// The levels of all parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Levels {
    /// That of every part without one of its own; none if nothing is to be told.
    pub root: Option<Level>,
    /// The parts of the program, with their own levels if they have any.
    pub parts: BTreeMap<String, Option<Level>>,
}

/// Logger names that also apply to a module with another name: those of released versions whose code has moved, and Kafka's.
pub const ALIASES: [(&str, &str); 11] = [
    ("broker", "coordinators"),
    ("broker::coordinators", "coordinators"),
    ("broker::telemetry", "kafka::telemetry"),
    ("peers", "net::calls"),
    ("zoolog", "config"),
    ("zoolog::config", "config"),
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

/// Carries levels out.
type Apply = Box<dyn Fn(&Levels) + Send + Sync>;

static LOGGERS: OnceLock<(Mutex<Levels>, Apply)> = OnceLock::new();

/// Takes over the levels of the process, once: what they are, and how others are carried out.
pub fn install(levels: Levels, apply: impl Fn(&Levels) + Send + Sync + 'static) {
    // Whoever comes second finds the process's diagnostics taken care of.
    let _taken = LOGGERS.set((Mutex::new(levels), Box::new(apply)));
}

/// The levels of the moment.
pub fn levels() -> Option<Levels> {
    LOGGERS.get().map(|(levels, _)| levels.lock().clone())
}

/// Changes levels and carries them out.
pub fn change(change: impl FnOnce(&mut Levels)) {
    if let Some((levels, apply)) = LOGGERS.get() {
        let mut levels = levels.lock();
        change(&mut levels);
        apply(&levels);
    }
}
