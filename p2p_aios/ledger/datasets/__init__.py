"""Where datasets come from, and for what they may be used.

Read in this order: `chapter`, `records`, `registration`, `checks` with `findings`, `queries`.
"""
