"""The scores of a model, in this order: `attachment` (the model on its way to a site),
`questions` (what a site counts), `ranking` (AUC), `cells` (disclosure) and `figures`."""
