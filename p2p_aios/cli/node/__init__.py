"""`aios node`."""
