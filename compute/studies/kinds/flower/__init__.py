"""A Flower app as a study, built of `compute.flower` and `compute.studies.averaging`."""
