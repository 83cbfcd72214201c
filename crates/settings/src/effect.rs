//! What a key does in this server, as opposed to in the server that it comes from.
//!
//! Invariant: whoever sets a key that doesn't act is told so at the start, together with what to use instead.

/// What a key does here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// What its documentation says.
    Acts,
    /// What its documentation says, but for the difference that the text tells.
    Differs(&'static str),
    /// Nothing. The text says why, and what to use instead.
    Nothing(&'static str),
    /// With one of these values it says what the server does anyway. Any other value does nothing, for the reason that the text tells.
    Only(&'static [&'static str], &'static str),
    /// `true`, or any text for a key that is no Boolean, stops the start: the server would not keep what it promises.
    Refused(&'static str),
    /// Any value except these stops the start, because ignoring it would change who may connect.
    RefusedUnless(&'static [&'static str], &'static str),
}

impl Effect {
    /// Why a value does nothing; `None` if it acts or only says what the server does anyway.
    pub fn idle_reason(self, value: &str) -> Option<&'static str> {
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
