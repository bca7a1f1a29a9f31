"""Finds out what is wrong with a node. Status, log, metrics and `aios doctor` all tell the same.

`checkup` looks at a running node, and keeps its `problems` up to date. It asks `connections` (wrong
chain or peer id), `progress` (no peers, cut off, stalled, behind, clock) and `abilities`.
"""
