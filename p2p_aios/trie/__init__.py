"""The Patricia tree (paper §2.3.1, eq. 3): a Merkle Patricia trie, with or without sums.

Read in this order: `nodes`, `codec` with `sums`, `lookup`, `proof`, `ranges`, `weighing`. Changes
are made by `bulk` with `restructuring`. `roots` has the two tries of the chain.
"""
