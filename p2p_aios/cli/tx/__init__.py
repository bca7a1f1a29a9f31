"""`aios tx`."""
