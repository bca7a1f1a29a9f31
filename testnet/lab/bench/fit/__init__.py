"""`aios bench fit`: training jobs. `parts` runs the chosen measurements."""
