"""Consumer groups of KIP-848 and streams groups, with outside clients."""
