"""Benchmarks of running nodes: finality, throughput, the RPC and the explorer.

Begin with `finality`; `node`, `tx` and `unpaid` are built alike, and the last two send `floods`.
`rpc` and `hostile` send with `rawclient`, and an `attacker` makes the `attacks`. `explorer` times
the `page` in a browser.
"""
