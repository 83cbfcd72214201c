//! Access control across all paths to the same data.
mod clients;
mod matrix;
mod setups;
mod special_cases;
mod standalone;
