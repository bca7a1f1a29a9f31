"""Attacks on learning rounds, and a simulation that shows what they earn.

Read in this order: `view` (what an attacker knows), `income`, `poison`, `catalogue`, `simulation`.
"""
