"""Kafka Connect with third-party connectors."""
