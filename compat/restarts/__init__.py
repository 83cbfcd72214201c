"""Three real nodes through full-cluster stops, simulated power loss and lost contact with the quorum."""
