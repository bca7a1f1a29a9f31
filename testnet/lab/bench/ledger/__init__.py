"""Benchmarks in one process: execution, tries, rewards, and what growth costs.

Begin with `execute` and `settle`. `trie` and `pash` fill a store with a `population`. `state`,
`chain`, `history` and `committee` measure `growth`.
"""
