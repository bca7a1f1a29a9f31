"""The processes in which a worker calculates the jobs of others (docs/reference/ray.md).

The worker's `process` has the key, and hands each part through `pipes` to one `child`. There the
parts share the `actors`. Each is an `actor` in a process of its own, on `ray_machines` or on the
`own_machine`. The kinds of work are `batches.sharing` and `trainings.placing`. Before
the first part comes the `warming`.
"""
