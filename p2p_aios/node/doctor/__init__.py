"""Finds the problems of a machine and of a node from outside, also if the node does not run.

`examination` runs all checks: those of the `machine`, of `judging`, and of `peers`.
"""
