"""The model folder: a trained model that works without a node, and that other tools open.

Read in this order: `manifest` and `folder` (what is in it), `families` (what differs between kinds
of model), `weights`, `model` (`load_model`, and predictions), `graph` (ONNX), `card` with `curve`
and `descriptions`, `proofs`, `importing`.
"""
