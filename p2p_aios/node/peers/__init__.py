"""Exchanges blocks and blobs with peers.

`answering` serves peers, `catchup` fetches blocks, and `introductions` connects the committee. For
blobs, read `blobs`, then `holders`, `searching`, `pulling` and `ipfs`. `rounds` fetches the items
of studies in the same way.
"""
