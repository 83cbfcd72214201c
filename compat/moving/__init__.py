"""Moving in from Apache's servers, and out again."""
