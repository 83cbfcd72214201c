"""Starts a temporary Kafka cluster, ZooKeeper ensemble and schema registry for a test."""

from zoolog._server import Node, Zoolog, ZoologError

__all__ = ["Node", "Zoolog", "ZoologError"]
