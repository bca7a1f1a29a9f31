"""The model formats of AIOS, each in a folder. `compute.answers.formats` has their interface.

`transformers` reads models of Hugging Face, and `trained` the model folders that AIOS writes.
Other code reaches them only through `compute.engines`.
"""
