"""Backups of a node, from which a validator cannot sign twice.

A backup is a ZIP file without compression. It contains `node.toml`, the files that this names, the
node's data, and at its end `backup.json`. It never contains the journal: a restored validator
gets a new one, which says that it knows nothing (`consensus.records.Restored`).

Nothing else that a validator signs needs a memory. Its beacon chains and the salts of its seals
follow from its key, and its nonces and open duties from the chain.
"""
