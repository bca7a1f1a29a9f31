"""Linear, logistic and Poisson regression, built of `compute.studies.regression`."""
