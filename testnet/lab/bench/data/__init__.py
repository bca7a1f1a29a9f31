"""Benchmarks of the storage network, the data pump and the scan of bitcoin."""
