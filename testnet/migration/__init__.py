"""`aios db migrate`: from a node or testnet of release 0.1.0a1 to one of today.

The rules of that commit are gone, so its chain cannot go on. A new chain starts from its state.
This package is in the top layer, because it needs the node, model folders and testnets.

Read in this order: `records` and `old_chain` (reading), `genesis`, `models` and
`folders` (writing), `migrate` (all steps).
"""
