"""Benchmarks of training, aggregation and whole rounds.

Begin with `aggregate`. `train` has its parts in `train_tables`, `train_update` and `train_cnn`.
`rounds` runs a `classroom` of `pupils`, and writes its `rounds_page`. `fairness` builds on `train`.
"""
