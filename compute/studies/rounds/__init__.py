"""Rounds of federated averaging, for models of any size. Every site does what a server would.

Read in this order: `training` (what a kind provides) with `optimizers` and `start`; `course` (one
round after the other) with `survey`, `blocks`, `grids`, `dither`, `means` and `state`; `member`
(the messages) with `terms`, `chunks`, `parcels` and `transfer`. `progress` and `last_round` are
what the submitter gets before a result, or in its place.
"""
