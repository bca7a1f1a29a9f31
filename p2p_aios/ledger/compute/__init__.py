"""Workers, and the jobs that they do for payment.

Read in this order: `chapter`, `records`, `workers`, then the life of a job: `jobs`, `escrow`,
`assignment`, `audits`, `reports`. `standing` has the jobs that the chain itself gives. Batches add
`parts`, `engines`, `fitting`, `verdicts` and `blobs`; `legacy_parts` has their form of AIOS 0.13.
`trainings` and `confidential` build on them, and `declines` hands back work of all kinds.
Clients use `queries`.
"""
