"""Models from masked sums. Read in this order:

- `settings`, `table`, `summing` and `losses`: what all learners share;
- `preparing` (features) with `labels`, `profiles`, `binning`, `categories`, `folds` and `weighing`;
- `boosting` (trees) with `growing`, `histograms` and `splitting`;
- `linear` with `descent` and `linear_sums`;
- `scores`, `importances` and `outcome`: what the submitter gets;
- `shortcuts` and `left_out`: whether the scores will hold elsewhere;
- `comparison` with `adapting` and `blending`: what a site does at home.
"""
