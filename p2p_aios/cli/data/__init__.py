"""`aios data`: records of datasets."""
