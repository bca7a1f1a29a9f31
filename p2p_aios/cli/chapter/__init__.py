"""`aios chapter`."""
