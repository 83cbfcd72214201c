"""Full disks and corrupt files, with real processes."""
