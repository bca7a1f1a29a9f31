"""Arithmetic for models that gives the same result on every machine.

Read in this order: `quantize` (fixed point), `arithmetic` and `products`, the formats `parameters`
and `shard`, `layout`, the `forward` pass with `logistic`, and `aggregation`. These use integers.
`transformer` and `graph`, which runs ONNX models, calculate in `float32`.
"""
