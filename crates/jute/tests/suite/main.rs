//! Tests of the codec: round trips of arbitrary values, malformed input, and the bytes of a third-party client.

mod client;
mod hostile;
mod memory;
mod round_trips;
mod samples;
