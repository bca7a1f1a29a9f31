"""Figures of single columns, from sums, for all kinds of study.

`levels`, `moments`, `quantiles`, `suppression`, and `differences` between sites.
"""
