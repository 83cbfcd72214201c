//! Whole nodes in one process: which doors they have, and what goes through them.
mod access;
mod console;
mod copies;
mod doors;
mod http;
mod places;
mod reading;
mod some;
mod strangers;
mod unregister;
