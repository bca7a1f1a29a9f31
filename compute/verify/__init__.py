"""Calculates again what the chain records: for validators, and for `compute.sdk.verify`.

Read in this order: `judge` (the result of a round), `panel` (what a node asks its gateway for),
`rounds`, `lineage` (all rounds of a model), `folder`, `study` and `training` (without a node),
`epochs`, `supply`. Checks of folders collect `findings`. Only old folders need `legacy`.
Validators audit the parts of jobs with `batch_audit` and `training_audit`.

Other packages use `api` for models, and `judge`, `study`, `training`, `batch`, `epochs` and
`supply`.
"""
