"""A linear head on a frozen, pretrained encoder of images or texts. Read in this order:

- `encoders` and `settings`: what a submitter asks;
- `embedding` with `cache` and `copies`: what a site does once with its rows;
- `preparing`: from there to a table for `compute.studies.training.linear`.
"""
