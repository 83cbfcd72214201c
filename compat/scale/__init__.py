"""Measures how time and memory grow with the work."""
