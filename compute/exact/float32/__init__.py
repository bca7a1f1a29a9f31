"""Float32 with a fixed order of sums, which gives the same bits on every machine.

IEEE 754 defines + - × / √ and the fused multiply-add (FMA) to the last bit. Libraries differ
because they order their sums to suit the processor. Here the order is part of the definition, and
vectors and threads only run across sums that are independent of each other.

Read in this order: `kernels` (what can be calculated), `formulas` and `reference` (the definition
of every bit, in numpy), `modes`, `compiled` (the same bits in machine code).

`tape` has the operations with gradients, in which models are written.
"""
