"""The agent hub (paper §5.5): a process of its own that answers questions with trained models.

A request passes `access` and one of the `protocols`, and reaches an agent (`agents`). Its `cashier`
takes the voucher. `batching` brings it to an engine, here or on Ray (`replicas`). `following` keeps
the agents in step with the chain, and `server` runs all of it.
Other packages use `api`.
"""
