"""The site knows: the log of all that has left a contributor.

Read in this order: `kinds`, `store`, `listing`, `checking`, `page`.
"""
