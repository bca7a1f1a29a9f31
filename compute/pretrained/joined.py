"""Finds tensors within larger ones: files may join linear maps, and stack the experts of a layer.

The rows of each part follow each other, so a part is read as a tensor of its own.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from compute.pretrained.config import malformed
from compute.pretrained.stored import StoredTensor

_JOINED: Final = {
    **dict.fromkeys(("q_proj", "k_proj", "v_proj"), "qkv_proj"),
    **dict.fromkeys(("gate_proj", "up_proj"), "gate_up_proj"),
    **dict.fromkeys(("in_proj_qkv", "in_proj_z"), "in_proj_qkvz"),
    **dict.fromkeys(("in_proj_b", "in_proj_a"), "in_proj_ba"),
}
_EXPERT: Final = re.compile(r"(?<=\.experts\.)\d+\.")


def list_forms(names: Iterable[str]) -> dict[str, list[str]]:
    """List each name under which a file may have some of these tensors, with those in order."""
    forms: dict[str, list[str]] = defaultdict(list)
    for name in names:
        stacked = _EXPERT.sub("", name)
        joined = ".".join(_JOINED.get(part, part) for part in stacked.split("."))
        for form in dict.fromkeys((name, stacked, joined)):
            forms[form].append(name)
    return dict(forms)


def cut_tensor(
    tensor: StoredTensor, parts: Mapping[str, tuple[int, ...]], name: str, source: str
) -> dict[str, StoredTensor]:
    """Divide a tensor into parts of these shapes. Raises Invalid(`pretrained_malformed`).

    name: of the tensor. source: what has given the shapes.
    """
    first, *_ = shapes = list(parts.values())
    whole = (sum(shape[0] for shape in shapes), *first[1:]) if len(shapes) > 1 else first
    given = tensor.shape
    if len(given) == 3 and len(whole) == 2:  # stacked experts, or a convolution
        given = given[0] * given[1], given[2]
    if given != whole and (1, *given) != whole:
        raise malformed(f"by {source}, {name} must have the shape {list(whole)}")
    found, offset = {}, tensor.offset
    for part, shape in parts.items():
        found[part] = replace(tensor, offset=offset, shape=shape)
        offset += found[part].size
    return found
