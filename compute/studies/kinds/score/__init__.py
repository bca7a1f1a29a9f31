"""External validation of a model, built of `compute.studies.scoring`; also on `images`."""
