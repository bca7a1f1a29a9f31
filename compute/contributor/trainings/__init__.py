"""A worker's side of trainings that others have ordered (docs/concepts/training-jobs.md).

`seats` finds on the chain what is due. `parts` hands each part to `compute.contributor.pool`, in
whose child `placing` finds it an actor. Rows, states and outcomes pass through the `store`.
`compute.contributor.standalone.performing` seals, uploads and reveals.
"""
