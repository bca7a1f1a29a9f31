"""`aios init`."""
