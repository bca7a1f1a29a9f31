"""`aios attack`: hostile contributors in learning tasks, and what becomes of model and pay.

Read in this order: `trial`, `roster`, `updates`, `play`; many trials in `results` and `player`;
their figures in `tables`. `grid`, `beside`, `byzfl` and `report` compare with ByzFL. `live` attacks
a running testnet with the `hostile_trainer`, and `fake_rows` makes a batch worker lie.
`series` has what the command runs.
"""
