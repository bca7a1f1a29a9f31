"""Arranged weights on disk, which the processes of a user make once and map read-only.

`folder` bounds the copies, `writing` writes one, and `mapping` reads and guards one. A copy gets
its name only when it is whole, and is never written again. Whoever maps it holds a shared lock on
it, and its writer an exclusive one. So a lock tells what is in use, also after a crash.
"""
