"""A node begins with a snapshot: the proven state after a recent block (`types.snapshot`)."""
