"""A worker's side of batch jobs.

`turns` chooses the next part of each batch. In the child of `compute.contributor.pool`, `sharing`
hands its `pieces` to actors. The owner sees the `activity` of the machines, and the `outcomes` of
the parts.
"""
