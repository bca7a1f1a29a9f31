"""A local folder that travels with a batch, so that no operator has to allow it by name.

The buyer turns it into blobs (`packing`). Workers and validators open these in memory
(`unpacking`). They run the tokenizer and the chat template only in the sandbox (`sandboxed`), and
so that each process gets the same tokens (`repeatable`).
"""
