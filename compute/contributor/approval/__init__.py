"""The site decides: requests for its data, and the decisions of its owner.

Read in this order: `request` with `parties` and `wording`, `desk`, `standing` with `definitions`,
and for learning tasks `tasks` and `task_gate`.
"""
