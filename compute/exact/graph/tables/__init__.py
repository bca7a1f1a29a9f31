"""What the operators for tables and texts are built of.

ONNX leaves much of `ai.onnx.ml` open, and converters write for ONNX Runtime. So these operators
follow that runtime. They refuse the forms in which it contradicts ONNX, unless converters
write them.
"""
