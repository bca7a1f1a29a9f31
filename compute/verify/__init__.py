"""Calculates again what the chain records: for validators, and for `compute.sdk.verify`.

Read in this order: `judge` (the result of a round), `panel` (what a node asks its gateway for),
`rounds`, `lineage` (all rounds of a model), `folder` and `study` (without a node), `epochs`,
`supply`. Checks of folders collect `findings`. Only old folders need `legacy`.

Other packages use `api` for models, and `judge`, `study`, `batch`, `epochs` and `supply`.
"""
