"""`aios attack`: hostile contributors in learning tasks, and what becomes of model and pay.

Read in this order: `trial`, `roster`, `updates`, `play`; many trials in `results` and `player`;
their figures in `tables`. `grid`, `beside`, `byzfl` and `report` compare with ByzFL. `live` attacks
a running testnet with the `hostile_trainer`. `fake_rows` and `false_label` make a worker lie.
`series` has what the command runs.
"""
