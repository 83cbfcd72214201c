//! Deterministic simulation of whole nodes from a seed. README.md states what a passing run proves.
//!
//! Production code must not depend on this crate.

pub mod nodes;
