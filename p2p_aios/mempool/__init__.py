"""Keeps transactions until they are in a block.

Read in this order: `mempool`, `queue`, `entrance`, `lanes`, `eviction`. A node also uses `checked`
and `outcomes`, and limits its load with `backlog` and `intake`.
"""
