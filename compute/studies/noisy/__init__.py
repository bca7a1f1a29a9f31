"""A linear model from noisy sums, with differential privacy for each row."""
