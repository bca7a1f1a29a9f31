"""Measures what the update of each contributor was worth in a learning round."""
