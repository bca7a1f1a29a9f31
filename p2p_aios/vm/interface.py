"""Version 1 of the host interface: the functions that a contract may import, and their types.

docs/reference/host.md describes them. A later version gets a new name, and this one stays.
"""

from typing import Final

from p2p_aios.vm.metering import FunctionType
from p2p_aios.vm.opcodes import I32, I64

HOST_MODULE: Final = "aios_v1"


def _type(parameters: str, results: str = "") -> FunctionType:
    """`i` is an integer of 32 bits, and `L` one of 64."""
    widths = {"i": I32, "L": I64}
    return FunctionType(
        bytes(map(widths.__getitem__, parameters)), bytes(widths[r] for r in results)
    )


HOST_FUNCTIONS: Final = {
    "input": _type("ii", "i"),
    "output": _type("ii"),
    "fail": _type("ii"),
    "caller": _type("i"),
    "address": _type("i"),
    "value": _type("", "L"),
    "height": _type("", "L"),
    "storage_read": _type("iiii", "i"),
    "storage_write": _type("iiii"),
    "balance": _type("i", "L"),
    "transfer": _type("iL"),
    "emit": _type("iiii"),
    "call": _type("iiiiiLii", "i"),
    "sha256": _type("iii"),
    "verify": _type("iiii", "i"),
    "read_task": _type("ii", "i"),
    "read_privacy": _type("ii", "i"),
    "read_model": _type("Li", "i"),
    "read_metric": _type("Liii", "i"),
    "read_fairness": _type("LLi", "i"),
    "read_dataset": _type("ii", "i"),
    "read_score": _type("ii"),
}
