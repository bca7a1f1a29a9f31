"""The job service: a child of a node's RPC process, which answers `job.run` with the node's wallet.

It is a client of its own node, and orders with `compute.sdk`, as `aios job run` does.
"""
