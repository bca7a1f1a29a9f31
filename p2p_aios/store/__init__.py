"""Stores the finalized chain in LMDB, and the votes of a validator in a journal.

Read in this order: `chain`, `snapshot`, `states`, `pruning`. Below them are `lmdb`, `transaction`
and `remap_lock`. A node writes through `writer`, and other processes use `reading`. The `journal`
consists of files that `segment` describes. For operators there are `check`, `compact` and
`formats`.
"""
