"""The kinds of study. Each has a folder, and a line in `compute.studies.registry`."""
