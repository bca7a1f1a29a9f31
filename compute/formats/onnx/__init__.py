"""The format `onnx`: a graph that its user brings."""
