"""Combines updates with the rules of byzfl. It runs as a script, until its input ends.

A request is a line of JSON, for example {"steps": [["NNM", {"f": 2}], ["Median", {}]], "shape":
[12, 4810]}, and then the updates as float64. The answer is what the last step returns, as float64.
"""

import json
import sys
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import Any

import numpy as np


def import_rules() -> Any:
    """The module of byzfl with its rules.

    It also imports PyTorch, but only for callers that use tensors. So an empty module is enough,
    and nobody has to install several gigabytes.
    """
    found = find_spec("byzfl")
    assert found is not None
    package, torch, algebra = map(ModuleType, ("byzfl", "torch", "torch.linalg"))
    package.__path__ = list(found.submodule_search_locations or ())
    vars(torch).update(Tensor=type("Tensor", (), {}), linalg=algebra)
    sys.modules.update({"byzfl": package, "torch": torch, "torch.linalg": algebra})
    return import_module("byzfl.aggregators")


def answer(rules: Any, line: bytes) -> bytes:
    asked = json.loads(line)
    rows, columns = asked["shape"]
    received = sys.stdin.buffer.read(rows * columns * 8)
    # Some steps write into their input.
    found = np.frombuffer(received, np.float64).reshape(rows, columns).copy()
    for name, arguments in asked["steps"]:
        found = getattr(rules, name)(**arguments)(found)
    return np.asarray(found, np.float64).tobytes()


if __name__ == "__main__":
    loaded = import_rules()
    for request in sys.stdin.buffer:
        sys.stdout.buffer.write(answer(loaded, request))
        sys.stdout.buffer.flush()
