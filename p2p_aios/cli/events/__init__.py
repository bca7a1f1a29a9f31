"""`aios events`."""
