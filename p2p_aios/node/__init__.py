"""The node: a Trio process that connects network, consensus, ledger, storage and RPC.

Read in this order: `run`, `assembly` and `parts`. They open `chain`, `pool`, `voting`, `peers`,
`work`, `serving` and the `archivist`. A node is made from its `config`, `identity`, `genesis` and
`program`, and shows `logs` and `metrics`. Its parts share `supervision`, `streams` and
`keyed_locks`.

`api` is the front door for operators: a new `folder` with its `certificate`, also after a
`founding` (`founder_folder`) or an invitation (`guest_folder`), then `operating`, `backup` and
`systemd`. `maintenance`, `archive` and `doctor` are loaded only by the commands that need them.
"""
