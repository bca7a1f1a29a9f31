"""`aios fairness` and `aios model fairness`, over `compute.sdk.fairness`.

Read in this order: `options`, `measuring`, `commands`, `showing`.
"""
