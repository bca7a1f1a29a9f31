"""`aios model`: saves trained models, shows them, and predicts with them."""
