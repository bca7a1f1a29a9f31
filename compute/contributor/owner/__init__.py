"""What the owner of a site does beside it, with its folder: decide, look, and offer test rows.

`api` is the door. `rules` checks new standing rules, `budget` finds what some data has spent,
and `offered_rows` prepares an examiner's offer.
"""
