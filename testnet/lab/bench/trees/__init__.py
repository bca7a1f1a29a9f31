"""`aios bench trees`: models from sums, beside XGBoost on the pooled rows."""
