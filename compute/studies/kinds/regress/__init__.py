"""Linear, logistic and Poisson regression, built of `compute.studies.regression`.

Read `options`, `settings`, `algorithm`, `preparing`, `fitting`, `measures` and `report`.
"""
