"""`aios supply`."""
