"""The model formats of AIOS. `compute.answers.formats` has their interface.

`transformers` reads pretrained models, in safetensors or GGUF, and `trained` the model folders that
AIOS writes. Other code reaches them only through `compute.engines`.
"""
