"""Version 1 of the exact pass, in float64 and numpy, for all that names it. Its bits never change.

Two rules make a result independent of BLAS, threads, the batch and the processor:

1. Every sum is exact. Before a product, each row is rounded to 20 bits below the power of two that
   bounds it. A dot product then adds at most 2^13 integers of at most 2^40, times one power of two.
   No partial sum exceeds 2^53, so neither the order nor a fused multiply-add can matter.
   The layers of image models shorten their factors to 16 bits, so that their sums fit into int32.
2. All else is an operation that IEEE 754 defines to the last bit: + - * / sqrt, rounding, max,
   frexp and ldexp. The tables of exp, GELU and SiLU are built from these, too.

A token is never rounded together with a later one, or with one of another sequence. So decoding
with a cache equals one pass over all tokens.

Read in this order: `steps`, `layers`, `bert`, `llama`, `vit`.
"""

from compute.exact.transformer.v1.bert import Bert
from compute.exact.transformer.v1.llama import Llama
from compute.exact.transformer.v1.vit import Vit

__all__ = ["Bert", "Llama", "Vit"]
