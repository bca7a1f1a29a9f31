"""A decoder in a GGUF file: its path, or OWNER/NAME:TYPE of Hugging Face.

It is a format of its own, so that only programs that list it get its parts. Its version is that of
the exact pass, and so begins at 3.
"""

from compute.formats.transformers.model import TransformersModel
from compute.pretrained.api import is_gguf_name


class GgufModel(TransformersModel):
    is_gguf = True

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return is_gguf_name(name)
