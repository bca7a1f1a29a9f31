"""The oracle: validators report how much bitcoin is dormant, and the supply follows it.

Read in this order: `chapter`, `records`, `window`, `reports`, `queries`.
"""
