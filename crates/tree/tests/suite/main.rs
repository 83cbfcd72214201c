//! Tests of the tree's public API: individual behaviours, and properties of arbitrary histories.

mod bench;
mod extensions;
mod model;
mod properties;
mod semantics;
