"""Workers, and the jobs that they do for payment.

Read in this order: `chapter`, `records`, `workers`, then the life of a job: `jobs`, `escrow`,
`assignment`, `audits`, `reports`. `standing` has the jobs that the chain itself gives. Batches add
`parts`, `fitting`, `verdicts` and `blobs`. `trainings` builds on them. Clients use `queries`.
"""
