"""Providers of storage, deals about files, and proofs that the files are still there.

Read in this order: `chapter`, `records`, `providers`, `deals`. A deal waits in `queues` for its
`placement`, and `columns` follows each part from there. Proofs are in `challenges` with `holdings`,
and in `reads`. Readers need `grants`, the `directory` and `queries`.
"""
