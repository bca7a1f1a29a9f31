"""The model folder: a trained model that works without a node, and that other tools open.

Read in this order: `manifest` and `folder` (what is in it), `traits` (what a family adds),
`weights`, `model` (`load_model`, and predictions) with `given_rows` and `labels`, `odd_values`,
`graph` (ONNX) with `spellings`, `proofs` with `record_proofs`, `evaluation` (figures of the test
rows) and `review` (what they mean). For people: `card` with `card_scores`, `outcome` (for
terminals), `descriptions` and `figures`.

Other packages use `api` and `chain_api`. Smaller processes import `manifest`, `descriptions`,
`record_proofs` or `markup` alone. `scoring`, `figures` and `image_rows` load more than `api` may.
"""
