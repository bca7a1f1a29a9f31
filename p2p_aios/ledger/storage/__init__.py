"""Providers of storage, deals about files, and proofs that the files are still there."""
