"""What generalized linear models and the Cox model share.

Read in this order: `terms`, `formula` (only the submitter parses it), `categories`, `design`,
`splines` with `knots`, `newton`, `irls` and `glm`, `leverage`, `robust`, `estimates`.
"""
