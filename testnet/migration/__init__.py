"""`aios db migrate`: from a node or testnet of release 0.1.0a1 to one of today.

The rules of that commit are gone, so its chain cannot go on. A new chain starts from its state.
This package is in the top layer, because it needs the node, model folders and testnets.

NEW appears whole or not at all. Logs, journals and committed updates stay in OLD, and a key or
token outside OLD is only named again. The copied blobs are kept for ever, and count towards the
quota. The treasury and the last epoch's rewards and fees go to the reserve, which pays the
validators' bonds. `migrated/archive` has the old field names, and amounts in units of 10⁻⁸ AIOS.
A migrated testnet has no examiners. Its contributors add noise, and train only for its three
wallets and up to 13 earlier submitters.

Read in this order: `records` and `old_chain` (reading), `genesis`, `models` and
`folders` (writing), `migrate` (all steps).
"""
