"""`aios network`."""
