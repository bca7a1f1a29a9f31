"""A Flower app as a study, built of `compute.flower` and `compute.studies.rounds`.

Read in this order: `options`; `plan` with `start_from` (notes what the ServerApp would send);
`training` with `phases` (hands that to each site's ClientApp); `algorithm`; `report`.
Only `superseded` uses `settings`, `strategy` and `means`.
"""
