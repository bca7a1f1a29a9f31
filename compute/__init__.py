"""The decentralized computing network: models, exact aggregation and evaluation, work on Ray.

Read from the lowest layer up: `exact` (integers that are the same on every machine), `privacy`,
`models` and `features`, `fairness`, `training`, `valuation` (what an update is worth), `jobs` with
`standing` and `receipts`, `export` (the model folder), `planning`, `verify` (what validators
calculate), `cluster` (Ray), `contributor`. Programs use `sdk`.
"""
