"""`aios bench fit`: training jobs. `parts` runs the chosen measurements, `local` and `network`.

The first uses `twin` (the same recipe in PyTorch) and `memory`.
"""
