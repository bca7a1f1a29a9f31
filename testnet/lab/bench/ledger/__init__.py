"""Benchmarks in one process: execution, tries, rewards, and what growth costs.

Begin with `execute` and `settle`. `contracts` runs a token, and the modules in `worst_contracts`.
 `trie` and `pash` fill a store with a `population`. `state`,
`chain`, `history` and `committee` measure `growth`.
"""
