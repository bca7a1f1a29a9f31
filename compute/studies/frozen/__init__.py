"""A linear head on a frozen, pretrained encoder of images or texts. Read in this order:

- `encoders` and `settings`: what a submitter asks;
- `embedding` with `cache`, and `usable`: what a site does once with its rows;
- `preparing` with `copies`: from there to a table for `compute.studies.training.linear`;
- `scoring`: the validation of such a model of images.
"""
