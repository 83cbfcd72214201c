//! What a key does in this server, as opposed to in the server that it comes from.
//!
//! Invariant: a key that is set but has no effect is reported at startup, with what to use instead.

/// What a key does here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It behaves as documented.
    Acts,
    /// It behaves as documented, except for the difference described in the text.
    Differs(&'static str),
    /// It has no effect. The text explains why, and what to use instead.
    Nothing(&'static str),
    /// These values describe the server's fixed behaviour. Any other value has no effect, for the reason in the text.
    Only(&'static [&'static str], &'static str),
    /// `true`, or any value of a non-Boolean key, prevents startup, because the server cannot provide what it promises.
    Refused(&'static str),
    /// Any other value prevents startup, because ignoring it would change which clients may connect.
    RefusedUnless(&'static [&'static str], &'static str),
}

impl Effect {
    /// Why a value has no effect; `None` if it has one, or matches the server's fixed behaviour.
    pub fn ineffective_reason(self, value: &str) -> Option<&'static str> {
        let value = value.trim();
        match self {
            Effect::Acts | Effect::Differs(_) | Effect::Refused(_) | Effect::RefusedUnless(..) => None,
            Effect::Nothing(_) if value.is_empty() => None,
            Effect::Nothing(reason) => Some(reason),
            Effect::Only(values, reason) => {
                let is_same = |one: &&str| one.eq_ignore_ascii_case(value);
                (!value.is_empty() && !values.iter().any(is_same)).then_some(reason)
            }
        }
    }

    /// Whether the server reads the key at all.
    pub const fn acts(self) -> bool {
        matches!(self, Effect::Acts | Effect::Differs(_))
    }
}
