//! The tests of the crate `log` from the outside, in one binary.
mod append_read;
mod batches;
mod common;
mod compaction;
mod damage;
mod fixture;
mod folders;
mod full_disk;
mod identity;
mod lending;
mod maintenance;
mod model;
mod producers;
mod recovery;
mod runs;
mod transactions;
mod transactions_model;
