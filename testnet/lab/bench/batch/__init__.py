"""`aios bench batch`: batch jobs. `parts` runs the chosen measurements, `texts` and `tables`.

Both use `timing` (a command in its own process) and `prices` (quotes with many workers).
"""
