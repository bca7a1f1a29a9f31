"""The scores of a model, in this order: `attachment` (the model on its way to a site),
`questions` (what a site counts), `rank_sums` and `ranking` (AUC), `cells` (disclosure) and
`figures`."""
