"""Fairness (paper §6): standards, audits of models, and the gate that a model must pass.

Read in this order: `intervals`, `report` (eq. 9 and the gaps), `gate`, then `records`, `chapter`
and `queries`.
"""
