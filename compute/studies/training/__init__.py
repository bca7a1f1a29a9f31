"""Models from masked sums: features, boosted trees, penalised linear models, and their scores."""
