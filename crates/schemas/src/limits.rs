//! The limits on schemas and values.
use crate::{Result, error};

/// The size of one schema.
pub const SCHEMA_BYTES_MAX: usize = 2 << 20;
/// The size of a schema together with all that it references.
pub const TOTAL_BYTES_MAX: usize = 4 << 20;
/// The number of schemas that a schema references, directly or indirectly.
pub const REFERENCES_MAX: usize = 1_000;
/// The length of a chain of references.
pub const REFERENCE_DEPTH_MAX: usize = 100;
/// The nesting of a JSON document, and of a value in any format.
pub const DEPTH_MAX: usize = 200;
/// The nesting of Protobuf declarations, as in `protoc`.
pub const PROTOBUF_DEPTH_MAX: usize = 31;
/// The tokens of a Protobuf schema together with all that it references.
pub const PROTOBUF_TOKENS_MAX: usize = 400_000;
/// The length of a fully qualified name.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The steps of one compatibility check or validation.
const STEPS_MAX: usize = 4_000_000;
/// The additional steps for each byte of a value that is encoded, validated or decoded.
const STEPS_PER_BYTE: usize = 64;

/// The remaining steps of an operation whose cost is not linear in its input.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Default for Budget {
    fn default() -> Budget {
        Budget(STEPS_MAX)
    }
}

impl Budget {
    /// The budget for a value of this size.
    pub(crate) fn for_value(bytes: usize) -> Budget {
        Budget(bytes.saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_MAX))
    }

    /// Uses up `steps`. After one failure, every later call fails.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.0 = self.0.saturating_sub(steps);
        match self.0 {
            0 => Err(error!("the check exceeds {STEPS_MAX} steps or {DEPTH_MAX} levels of nesting")),
            _ => Ok(()),
        }
    }

    /// Uses up one step of a recursion, or all steps if it is too deep.
    pub(crate) fn descend(&mut self, depth: usize) -> Result<()> {
        self.spend(if depth > DEPTH_MAX { usize::MAX } else { 1 })
    }
}
