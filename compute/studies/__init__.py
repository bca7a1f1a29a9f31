"""Studies: the answer that the pooled rows would give, from masked sums.

Read in this order: `algorithm` (the interface) with `rows`, `rules` and `result`; `course` (the
pure step) with `census`; `protocol` (who can read what) with `ring` and `sealing`.
"""
