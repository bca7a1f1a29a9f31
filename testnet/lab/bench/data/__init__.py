"""Benchmarks of the storage network, the data pump and the scan of bitcoin.

`storage` comes before `repair`. `pump` reads real `databases`, and `scan` the files that `bitcoin`
generates.
"""
