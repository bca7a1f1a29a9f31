"""Studies and trainings from the user's own files, on a network that runs only for them.

`network` has what both share.

A study: `study` runs it, after the `checks` of its kind. `study_network` makes a site of each
table, or of each app from `flower`.

A learning task: `request` (what a user can say), `preparation` (calls `compute.planning.steps`),
`training_network`, and `training` (from the start of the network to the model).
"""
