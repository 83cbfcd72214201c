"""Tiered storage with real clients."""
