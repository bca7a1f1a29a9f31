"""`aios pump`, which can use a Ray cluster."""
