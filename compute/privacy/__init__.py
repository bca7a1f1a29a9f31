"""Protection of single rows: DP-SGD, the privacy budget, and what the owner allows."""
