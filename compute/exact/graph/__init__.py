"""Runs a graph of ONNX's operators with the same bits, and the same errors, on every machine.

The graph always sees one row. Each tensor has a hidden first axis, with a place for each row of a
group, or of length 1 if all rows share it. No operator can name that axis.

`form` describes a graph, `loading` turns it into `steps`, `program` runs these, and `meter` charges
for that. The `operators` are written in numpy, with the help of `registry`, `calls` and `hidden`.
They use `loops` where the order of a sum or the speed matters, which `known` tests on each machine.
"""
