"""`aios bench batch`: batch jobs. `parts` runs the measurements `texts`, `tables` and `scale`.

The first two use `timing` (a command in its own process) and `prices` (quotes with many workers).
`scale` lets a `crowd` of simulated workers and buyers send to a `timed_validator`.
"""
