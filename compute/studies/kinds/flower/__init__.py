"""A Flower app as a study, built of `compute.flower` and `compute.studies.rounds`.

`plan` notes what the ServerApp would send, and `training` hands that to each site's ClientApp.
Versions 1 and 2 have `settings` and `calls` for that, and average with `strategy` and `means`.
"""
