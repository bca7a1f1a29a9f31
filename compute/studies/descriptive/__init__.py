"""Figures of single columns, from sums, for all kinds of study.

`levels`, `moments`, `quantiles`, `suppression`, and for version 1 `differences` between sites.
Groups are compared by `significance`, `fisher` and `ranks`. Value labels are ordered by `codes`.
"""
