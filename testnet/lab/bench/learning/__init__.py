"""Benchmarks of training, aggregation and whole rounds."""
