"""`aios verify`."""
