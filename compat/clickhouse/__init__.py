"""The protocol extensions of ClickHouse Keeper, and the migration from it."""
