"""The tensors of all encoders have the names of `BertModel` here. Some types have other ones."""

import re
from typing import Final

_OWN_NAMES: Final = {
    "distilbert": {
        "encoder.layer": "transformer.layer",
        "attention.self.query": "attention.q_lin",
        "attention.self.key": "attention.k_lin",
        "attention.self.value": "attention.v_lin",
        "attention.output.dense": "attention.out_lin",
        "attention.output.LayerNorm": "sa_layer_norm",
        "intermediate.dense": "ffn.lin1",
        "output.dense": "ffn.lin2",
        "output.LayerNorm": "output_layer_norm",
    },
    "mpnet": {
        "attention.self.query": "attention.attn.q",
        "attention.self.key": "attention.attn.k",
        "attention.self.value": "attention.attn.v",
        "attention.output.dense": "attention.attn.o",
        "attention.output.LayerNorm": "attention.LayerNorm",
    },
}
"""By `model_type`. The parts of a name are replaced in this order."""
_STORED_NAMES: Final = (
    (r"^(bert|distilbert|roberta|mpnet)\.", ""),
    (r"\.gamma$", ".weight"),
    (r"\.beta$", ".bias"),
)
"""Models with a head have a prefix, and early ones call the parts of a norm otherwise."""


def own_name(model_type: str, name: str) -> str:
    """What transformers calls this tensor or linear map, in a model of this type without a head."""
    for shared, own in _OWN_NAMES.get(model_type, {}).items():
        name = name.replace(shared, own)
    return name


def encoder_name(stored: str) -> str:
    """What `Architecture.shapes` calls a tensor from the file of any encoder."""
    name = stored
    for pattern, replacement in _STORED_NAMES:
        name = re.sub(pattern, replacement, name)
    for names in _OWN_NAMES.values():
        for shared, own in names.items():
            name = name.replace(f"{own}.", f"{shared}.")
    return name
