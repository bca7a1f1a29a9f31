"""A Flower app as a study, built of `compute.flower` and `compute.studies.rounds`.

Read in this order: `options`; `plan` with `start_from` (notes what the ServerApp would send);
`training` with `phases` (hands that to each site's ClientApp); `algorithm`; `report`.
`algorithm_v1` and `algorithm_v2` use `settings` and `calls`, and average by `strategy` and `means`.
"""
