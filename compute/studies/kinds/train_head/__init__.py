"""A linear probe: a head on a frozen encoder, built of `compute.studies.frozen`.

Read `options`, `settings`, `checks`, `preparing`, `algorithm`, `classes` and `report`.
"""
