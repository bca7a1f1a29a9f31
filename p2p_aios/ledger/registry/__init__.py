"""Validators: committees, the beacon, and evidence of contradictory votes.

Read in this order: `chapter`, `records`, `registration`, `backing`, `committees`, `beacon`. A
validator loses its seat by `evidence` or `absence`. Clients use `queries`.
"""
