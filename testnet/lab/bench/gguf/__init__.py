"""GGUF files in AIOS and in llama.cpp. `parts` measures, and `files` makes the files.

A `contender` is a process with one engine: `ours` or the `peer`. `drafts` measures speculative
decoding, for which contenders write whole answers: `draft_ours` and `draft_peer`.
"""
