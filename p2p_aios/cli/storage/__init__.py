"""`aios storage`."""
