"""Accounts, fees, the supply, and the rewards of each epoch.

Read in this order: `chapter`, `records`, `accounts`, `supply`, `history`, `queries`, `projection`.
"""
