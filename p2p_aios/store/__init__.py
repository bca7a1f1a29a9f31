"""Stores the finalized chain in LMDB, and the votes of a validator in a journal.

Read in this order: `chain`, `snapshot`, `states`, `writing`, `pruning`, `dropping`. Below them are
`lmdb`, `transaction` and `remap_lock`, and for empty blocks `tail` and `overlay`. A node writes
through `writer`, and other processes use `reading`. A store that begins with a later block is made
by `filling`. The `journal` consists of files that `segment` describes. For operators there are
`check`, `compact` and `formats`.
"""
