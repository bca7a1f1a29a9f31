"""`aios contract`, over `sdk.contracts`.

Read in this order: `source`, `commands`, `values`.
"""
