"""The soak: one network works for a long time, while its programs and hosts fail.

`story` runs it. The `cast` has the hosts and their programs, which get `workloads` and `faults`.
`watching` reads the chain before it is pruned, for the `accounting`. `sampling` measures the
`processes`, and `plots` and `report` show the result.
"""
