"""The HTTP routes that the source declares, with `{}` for each variable part."""

import ast
import re
from collections.abc import Iterator

from tests.sources import nodes_of, python_files

NODE = ("p2p_aios/rpc", "p2p_aios/explorer")
HUB = ("compute/hub", "compute/answers")
"""The folders that serve each of them."""


def list_routes(server: tuple[str, ...]) -> Iterator[str]:
    for path in python_files(*server):
        for node in nodes_of(path) if "Route(" in path.read_text() else ():
            match node:
                case ast.Call(ast.Name(name), [route, *_], keywords) if name.endswith("Route"):
                    named = [word.value for word in keywords if word.arg == "methods"]
                    for method in ast.literal_eval(named[0]) if named else ["GET"]:
                        yield f"{method} {without_variables(ast.literal_eval(route))}"


def without_variables(route: str) -> str:
    return re.sub("{.*?}", "{}", route)
