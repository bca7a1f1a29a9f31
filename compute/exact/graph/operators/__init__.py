"""The definitions of ONNX's operators. Each module registers its own in `graph.registry`.

Begin with `arithmetic`, `logic`, `shapes`, `indexing` and `reductions`. Networks also need
`products`, `convolutions`, `pools`, `normalizations` and `recurrent`. Models of tables have
`features`, `texts`, `linear_models` and `trees`.
"""

from importlib import import_module
from pkgutil import iter_modules

from compute.exact.graph.form import Node
from compute.exact.graph.registry import OPERATORS

for _module in iter_modules(__path__):
    import_module(f"{__name__}.{_module.name}")


def find_unsupported(node: Node) -> str | None:
    """Name the operator of a node that cannot run, with the option that is the cause."""
    if (operator := OPERATORS.get((node.operator, node.version))) is None:
        name = ascii(node.operator[:64])[1:-1] or "an operator without a name"
        return name if node.version == 1 else f"{name} in version {node.version}"
    fault = operator.find_fault(node)
    return fault and f"{node.operator} {fault}"
