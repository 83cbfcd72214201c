"""Migration from Apache's servers, and back."""
