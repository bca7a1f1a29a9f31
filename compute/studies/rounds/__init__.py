"""Rounds of federated averaging, for models of any size. Every site does what a server would.

Read in this order: `training` (what a kind provides), `optimizers`, `course` (one round after the
other) with `means` and `state`, and `member` (the messages) with `chunks` and `parcels`.
`progress` and `last_round` are what the submitter gets before or in place of a result.
"""
