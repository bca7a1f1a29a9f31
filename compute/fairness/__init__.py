"""Measures the fairness of a model, and shows it. `p2p_aios.ledger.fairness` makes the figures.

`tally` counts decisions by group, `ideal` finds f_ideal for a table, and `audit_rows` is the table
of a standard. `reweighing` chooses the weights of a task. `words` and `plot` are for people.
"""
