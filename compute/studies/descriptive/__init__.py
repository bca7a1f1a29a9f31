"""Figures of single columns, from sums.

`levels`, `moments`, `quantiles` and `suppression` serve all algorithms. `summaries`, `differences`
(between sites) and `population` are parts of the cohort table.
"""
