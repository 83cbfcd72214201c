//! Takeovers of folders that a model of Apache ZooKeeper writes, whole and damaged. compat/moving has those of the real servers.
mod apache;
mod crashes;
mod home;
mod prepared;
mod rolling;
mod zookeeper;
