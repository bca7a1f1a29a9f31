"""Descriptive statistics: the cohort table.

Read in this order: `algorithm`, `summaries`, `comparisons`, `numerals`, `population`, `report`.
"""
