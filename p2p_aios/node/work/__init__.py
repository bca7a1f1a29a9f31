"""Work off the chain: duties read from the state, done through the compute gateway.

Read in this order: `kinds` (what a duty is), `duties` (which are due), `dispatcher` with
`duty_queue`. Duties use `contributors`, `calculator` and `fair_queue`, which lead to the `gateway`
and its `gateway_child`. The kinds are:

- learning rounds: `learning`, `panel`, `revealed`; `worker_duties` is shared with contributors;
- compute jobs: `jobs`, `audits`, `part_audits` and `part_disputes` (batches), `training_audits`;
- storage: `columns`, `column_filling`, `column_proving`, `reads`;
- others of a validator: `cards`, `dormant`, `returning`.
"""
