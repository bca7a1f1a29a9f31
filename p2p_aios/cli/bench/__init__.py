"""`aios bench`."""
