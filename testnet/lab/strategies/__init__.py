"""Attacks on learning rounds.

Read in this order: `view` (what an attacker knows), `income`, `poison`, `catalogue`.
"""
