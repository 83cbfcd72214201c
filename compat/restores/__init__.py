"""Restores, forced quorums, and disks that were lost or reverted."""
