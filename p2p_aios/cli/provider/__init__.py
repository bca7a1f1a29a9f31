"""`aios provider`."""
