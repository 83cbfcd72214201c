"""Membership changes through the configuration files, while clients keep running."""
