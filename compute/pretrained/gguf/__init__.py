"""Chat models in GGUF, the format of llama.cpp (docs/reference/gguf.md).

`header` reads what a file says about itself, and `architecture` and `tokenizer` turn that into what
the exact pass takes. `names` finds the files of a model, and `opening` makes its `Pretrained`.
"""
