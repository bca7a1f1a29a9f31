"""Proof of Contribution: scores, Pash values, and the rewards of each epoch (paper §2).

Read in this order: `chapter`, `formula`, `records`, `scoring`, `settlement`, `payday`, `queries`.
"""
