"""Confidential parts of batches, since version 5 (docs/concepts/confidential-jobs.md).

Their buyer names the worker and checks the results, so they earn no Pash and no influence. Once
assigned, they are in neither `JOB_INDEX` nor `AUDIT_INDEX`: those limits do not hold for them, and
neither a part nor its dispute can displace anything, or be displaced.

Read in this order: `records`, `contacts`, `orders`, `deadlines`, `closing`, `disputes`, `rules`.
"""
