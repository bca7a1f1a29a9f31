"""`aios btc`: how much bitcoin is dormant."""
