"""A training as a pure function: the same recipe and rows give the same states on every machine.

Read in this order: `options` (what a user asks), `formats` (recipe and state), `learner` (what each
kind of model implements), `parts` (one part of a training), `plans` (all trials, before and after
they ran) and `local` (all of them on this machine). The learners are in `tabular` and `neural`.
They share `matrices` and `scores`.
`folder` saves the result, and `confidential` reads a part that has come encrypted.

`compute.planning.training_job` makes a plan from a table. Other packages use `api`, or the lighter
`options`, `parts` and `confidential`.
"""
