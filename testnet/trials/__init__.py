"""Studies and trainings from the user's own files, on a network that runs only for them.

`network` has what both share.

A study: `study` makes a site of each table, and `flower` of an app. `checks` serves its kind, and
`study_training` prepares the studies that train a model.

A learning task: `request` (what a user can say), `preparation` (calls `compute.planning.steps`),
`training_network`, and `training` (from the start of the network to the model).
"""
