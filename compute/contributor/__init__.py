"""A contributor: has a key and data, trains models, and signs the results.

Read in this order: `agent` (holds the key), `orders` (who may ask for work), `requests` (what it is
asked), then the work: `rounds` with `commitments` and `refusals`, `assigned_jobs`, `examiner`.
`running` starts a `site` from its `config` (stored by `config_file`), with `enrolment`, `loading`
and `registration`. `standalone` gets its work through the RPC of a node, and `worker` in an
operator's Ray cluster, with `agent_socket`, `joining` and `actor`. `data` has the rows, and
`studies` answers studies. `batches` and `trainings` calculate the parts of jobs that bring their
rows, each in a `piped_child`. `owner` has what its owner does beside it. The door is `api`.
"""
