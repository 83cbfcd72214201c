"""Producers' transactions with outside clients."""
