"""A linear model from noisy sums, with differential privacy for each row.

Read in this order: `settings`, `start`, `reading`, `sums`, `descent`, `scores`, `algorithm`.
"""
