"""`aios attack`."""
