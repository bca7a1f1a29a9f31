"""Products with the quantized weights of GGUF files, as version 3 of the exact pass defines them.

Read in this order: `blocks` (what the bytes of each type mean), `matrix` (how they lie in memory),
`reference` (the definition of every bit, in numpy), and `codes`, `tiles` and `tasks` (the same bits
in machine code).
"""
