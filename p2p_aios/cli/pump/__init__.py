"""`aios pump`."""
