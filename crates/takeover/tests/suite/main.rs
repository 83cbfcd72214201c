//! Migration tests on directories written by a model of Apache ZooKeeper, intact and corrupt. `compat/moving` tests those of the
//! real servers.
mod apache;
mod crashes;
mod home;
mod prepared;
mod rolling;
mod zookeeper;
