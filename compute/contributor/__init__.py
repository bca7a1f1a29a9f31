"""A contributor: has a key and data, trains models, and signs the results.

Read in this order: `agent` (holds the key), `orders` (who may ask for work), `requests` (what it is
asked), then the work: `rounds` with `commitments` and `refusals`, `assigned_jobs`, `examiner`.
`worker` is the process: `enrolment`, `registration`, `agent_socket`, and for Ray `joining` and
`actor`. `examining` is an examiner without Ray. `data` has the rows.
"""
