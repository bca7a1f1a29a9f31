"""Boosted trees or a linear model from exact sums, built of `compute.studies.training`."""
