"""`aios account`."""
