"""A worker's side of batch jobs.

`turns` chooses the next part of each batch. In the child of `compute.contributor.pool`, `sharing`
hands its `pieces` to actors, which do the `model_work`. The owner sees the `activity` of the
machines, and the `outcomes` of the parts. Confidential ones have `kept_outputs`.
"""
