"""`aios key`."""
