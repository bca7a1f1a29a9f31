"""The model folder: a trained model that works without a node, and that other tools open.

Read in this order: `manifest` and `folder` (what is in it), `weights`, `model` (`load_model`, and
predictions), `graph` (ONNX), `proofs`, and for people `card`, `descriptions` and `figures`.
"""
