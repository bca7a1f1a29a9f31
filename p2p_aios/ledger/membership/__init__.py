"""Closed and private networks: who may take part and read, and how validators decide it.

Read in this order: `records`, `chapter`, `chapter_2`, `reading`, `roles`, `invitations`, `naming`,
`influence`, `allowance`.
"""
