"""The chapter of studies.

Read in this order: `records`, `sites`, `submission`, `steps`, `closing`, `ending`, `publishing`.
"""
