"""Products with the quantized weights of GGUF files, as version 3 of the exact pass defines them.

Read in this order: `blocks` (what the bytes of each type mean), `reference` (the definition of
every bit, in numpy), `layouts` and `matrix` (how weights lie in memory). `codes`, `activations`
and `tiles` give the same bits in machine code, which they write with `words`.
"""
