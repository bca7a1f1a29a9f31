"""`aios learn`, over `compute.sdk.learning`.

Read in this order: `commands`, `files` with `options`, `submitting`, `rounds`, `why`.
"""
