"""The definitions of ONNX's operators. Each module registers its own in `graph.registry`.

Begin with `arithmetic`, `logic`, `shapes`, `indexing` and `reductions`. Networks also need
`products`, `convolutions`, `pools`, `normalizations` and `recurrent`, and quantized ones
`integers`. Models of tables have `features`, `texts`, `linear_models` and `trees`.
"""

from importlib import import_module
from pkgutil import iter_modules

from compute.exact.graph.form import FORMAT_VERSION, Graph, Node
from compute.exact.graph.registry import OPERATORS

for _module in iter_modules(__path__):
    import_module(f"{__name__}.{_module.name}")


def find_unsupported(node: Node, format_version: int = FORMAT_VERSION) -> str | None:
    """Name the operator of a node that cannot run, with the option that is the cause."""
    operator = OPERATORS.get((node.operator, node.version))
    if operator is None or operator.since > format_version:
        name = ascii(node.operator[:64])[1:-1] or "an operator without a name"
        return name if node.version == 1 else f"{name} in version {node.version}"
    fault = operator.find_fault(node)
    return fault and f"{node.operator} {fault}"


def find_oldest_version(graph: Graph) -> int:
    """Find the first version of the format that has all operators of a checked graph."""
    return max((OPERATORS[node.operator, node.version].since for node in graph.nodes), default=1)
