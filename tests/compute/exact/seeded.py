"""Small transformers with seeded weights, in each form of the exact pass."""

import pytest

from compute.exact.float32 import compiled, reference
from compute.exact.transformer import v1
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.known import seeded_tensors
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.vit import Vit

each_version = pytest.mark.parametrize("form", [v1, compiled], ids=["version 1", "version 2"])


def model(sizes, form=compiled, change=lambda tensor: tensor, replaced=()):
    """form: `v1`, or kernels of version 2. replaced: tensors by their names."""
    tensors = {name: change(tensor) for name, tensor in seeded_tensors(sizes).items()}
    tensors.update(replaced)
    if isinstance(sizes, ImageArchitecture):
        kind, old, new = ImageEncoder, v1.Vit, Vit
    elif sizes.is_decoder:
        kind, old, new = Decoder, v1.Llama, PlannedNetwork
    else:
        kind, old, new = Encoder, v1.Bert, Bert
    return kind(old(sizes, tensors.get) if form is v1 else new(sizes, tensors.get, form))


def definition(form):
    return v1 if form is v1 else reference
