"""Describes datasets for other people and programs: data card, Croissant document, lineage.

The chain stores the records (`ledger.datasets`).
"""
