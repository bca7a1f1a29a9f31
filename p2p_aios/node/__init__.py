"""The node: a Trio process that connects network, consensus, ledger, storage and RPC.

Read in this order: `run`, `assembly` and `parts`. They open `chain`, `pool`, `voting`, `peers`,
`work`, `serving` and the `archivist`. A node is made from its `config`, `identity`, `genesis` and
`program`, and shows `logs` and `metrics`. Its parts share `supervision`, `streams` and
`keyed_locks`.
"""
