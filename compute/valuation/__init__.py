"""Measures what the update of each contributor was worth in a learning round.

Read in this order: `values` (of a model), `novelty` (what is new in an update), `shapley`, `noise`,
`measure` (puts them together), `screening` (leaves harmful updates out).
Other packages use `api`.
"""
