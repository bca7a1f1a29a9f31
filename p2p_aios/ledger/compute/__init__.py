"""Workers, and the jobs that they do for payment.

Read in this order: `chapter`, `records`, `workers`, then the life of a job: `jobs`, `assignment`,
`audits`, `reports`. `standing` has the jobs that the chain itself gives. Clients use `queries`.
"""
