"""`aios validator`."""
