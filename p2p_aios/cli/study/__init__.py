"""`aios study`."""
