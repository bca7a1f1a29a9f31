"""Random-effects meta-analysis: each site fits a model alone, and each coefficient is pooled."""
