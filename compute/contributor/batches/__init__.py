"""A worker's side of batch jobs.

`turns` chooses the next part, and `process` hands it to a `child`. That calculates it by itself, or
shares its `pieces` among the `actors` of a Ray cluster, each of which is a `row_actor`. The owner
sees the `activity` of the machines, and the `outcomes` of the parts.
"""
