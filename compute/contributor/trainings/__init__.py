"""A worker's side of trainings that others have ordered (docs/concepts/training-jobs.md).

`seats` finds on the chain what is due. `process` hands each part to a `child`, which calculates it
by itself or on the `actors` of a Ray cluster. Rows, states and outcomes pass through the `store`.
`compute.contributor.standalone.performing` seals, uploads and reveals.
"""
