"""The job service: a child of a node's RPC process, which answers `job.run` with the node's wallet.

It is a client of its own node, and orders with `compute.sdk`, as `aios job run` does.

1. `desk` answers the calls, and `book` stores each job with its cost.
2. `models` and `inputs` find what a call names. `rows` and `trainings` have the formats.
3. `course` brings one job to its end. `phases` and `faults` tell the caller how it goes, and
   `readings` finds the job that crashes the process.
4. `batch_api` offers the same jobs to OpenAI's clients.
"""
