"""`aios block`."""
