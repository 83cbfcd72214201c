//! Object stores for tiered storage and backups.
