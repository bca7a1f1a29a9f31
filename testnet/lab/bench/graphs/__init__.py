"""`aios bench batch --part onnx`: the executor of graphs, beside ONNX Runtime and its own meter.

`comparing` runs the small models with the varied `rows`, and the large ones of `exporting`.
`costly` runs graphs that are built to take longer than they are charged.
"""
