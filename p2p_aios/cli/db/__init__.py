"""`aios db`."""
