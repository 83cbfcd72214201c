"""Cluster links between real processes."""
