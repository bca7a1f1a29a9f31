"""Describes datasets for other people and programs: data card, Croissant document, lineage.

The chain stores the records (`ledger.datasets`). Read `commitment`, `card` and `croissant`, which
make one; then `licences` and `lineage`. To check a card, `recount` sends the rows to `counting`, in
a sandbox. A validator does that for an `order` of its node.
"""
