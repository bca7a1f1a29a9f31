"""A worker's side of batch jobs.

`turns` chooses the next part, and `process` hands it to a `child`. That calculates it by itself, or
with the `actors` of the owner's Ray cluster.
"""
