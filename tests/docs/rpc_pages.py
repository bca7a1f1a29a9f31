"""A page for each family of RPC methods, from the OpenRPC document and the docstrings of fields."""

import ast
import json
import re
from collections import deque
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from typing import Any

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.jsonrpc.jsonschema import Schema, Schemas
from p2p_aios.rpc.jsonrpc.openrpc import describe_interface
from p2p_aios.rpc.methods import METHODS
from p2p_aios.types.views import BlobView, EventNotice, ReceiptNotice
from tests.docs.markup import inline, paragraph, table
from tests.sources import python_files, tree

BACK = "[The RPC](../rpc.md) explains calls, tokens and errors."
UNLISTED = {EventNotice: "subscribe", ReceiptNotice: "subscribe", BlobView: "blob"}
"""What the node sends, though no method returns it, and the page of each."""
UNIONS = {"Action": "actions", "Event": "events"}
ELSEWHERE = dict.fromkeys(("GroupTally", "GroupWeights", "Mitigation"), "fairness")
ELSEWHERE |= dict.fromkeys(("Aggregation", "Guarantee", "Masking", "Metric", "Score"), "model")
ELSEWHERE |= dict.fromkeys(("Policies", "RoundKeys"), "actions")
"""Records that would make the page of their nearest methods too long."""
HEIGHT = "Answer from the state after this block. Default: the latest."


def rpc_pages() -> dict[str, list[str]]:
    """The blocks of each page, by its name."""
    document = describe_interface(METHODS.values())
    unlisted = Schemas("", RULEBOOK.vocabulary)
    for kind in UNLISTED:
        unlisted.of(kind)
    families: dict[str, list[Schema]] = {}
    for method in document["methods"]:
        families.setdefault(method["name"].split(".")[0].removeprefix("un"), []).append(method)
    types = Types(unlisted.named | document["components"]["schemas"], families)
    pages = {
        family: [f"# RPC: {family}", *(block for m in methods for block in _method(m, types))]
        for family, methods in families.items()
    }
    pages |= {page: [f"# RPC: {page}", types.variants(name)] for name, page in UNIONS.items()}
    pages["values"] = ["# RPC: values", types.values()]
    for name, schema in sorted(types.named.items()):
        if "properties" in schema:
            pages[types.pages[name]] += types.record(name)
    rows = [
        (f"[{family}](rpc/{family}.md)", ", ".join(f"`{method['name']}`" for method in methods))
        for family, methods in families.items()
    ]
    return {
        "rpc.md": [table(("page", "methods"), rows)],
        **{f"rpc/{name}.md": [title, BACK, *blocks] for name, (title, *blocks) in pages.items()},
    }


def _method(method: Schema, types: "Types") -> Iterator[str]:
    notes = field_notes().get(METHODS[method["name"]].parameters.__name__, {})
    needs = " It needs the token." * method["x-needs-token"]
    needs += " It needs a WebSocket." * method["x-websocket-only"]
    rows = [
        (
            f"`{given['name']}`",
            types.show(given["schema"]),
            "required" if given["required"] else f"`{json.dumps(given['schema']['default'])}`",
            notes.get(given["name"], HEIGHT * (given["name"] == "height")),
        )
        for given in method["params"]
    ]
    yield f"## {method['name']}"
    yield f"{inline(method['summary'])}{needs} Result: {types.show(method['result']['schema'])}."
    yield table(("parameter", "type", "default", "meaning"), rows)


class Types:
    """The named schemas. A record stands on the page of the methods that are nearest to it."""

    def __init__(self, named: dict[str, Schema], families: dict[str, list[Schema]]) -> None:
        self.named = named
        self.pages = {name: "values" for name in named if _is_value(named[name])}
        self.pages |= UNIONS | ELSEWHERE
        waiting: deque[tuple[str, Any]] = deque(families.items())
        waiting += [(page, {"$ref": kind.__name__}) for kind, page in UNLISTED.items()]
        unions = [(page, named[name]) for name, page in UNIONS.items()]
        while waiting or unions:
            page, schema = waiting.popleft() if waiting else unions.pop(0)
            for name in re.findall(r'"\$ref": "(?:[^"]*/)?(\w+)"', json.dumps(schema)):
                if name in named and name not in self.pages:
                    self.pages[name] = page
                    waiting.append((page, named[name]))

    def show(self, schema: Schema) -> str:
        """A type in a few words."""
        match schema:
            case {"$ref": place}:
                name = place.rpartition("/")[2]
                anchor = f"#{name.lower()}" if "properties" in self.named[name] else ""
                return f"[{name}]({self.pages[name]}.md{anchor})"
            case {"allOf": [inner]}:
                return self.show(inner)
            case {"oneOf": choices}:
                return " or ".join(map(self.show, choices))
            case {"properties": {"type": {"const": tag}, **fields}}:
                return f"`{tag}` with {self._fields(fields)}"
            case {"items": list(parts)}:
                return f"({', '.join(map(self.show, parts))})"
            case {"items": inner}:
                return f"list of {self.show(inner)}"
            case {"enum": names}:
                return ", ".join(f"`{name}`" for name in names)
            case {"pattern": pattern, "minLength": least, "maxLength": most} if "a-f" in pattern:
                return f"{most // 2} bytes in hex" if least == most else "hex"
            case {"pattern": _}:
                return schema.get("description", "integer as text")
        return schema.get("type", "JSON").replace("string", "text")

    def record(self, name: str) -> list[str]:
        schema, notes = self.named[name], field_notes().get(name, {})
        rows = [
            (f"`{field}`", self.show(kind), notes.get(field, ""))
            for field, kind in schema["properties"].items()
        ]
        about = paragraph(schema.get("description", ""))
        return [f"## {name}", about, table(("field", "type", "meaning"), rows)]

    def variants(self, name: str) -> str:
        rows = []
        for schema in self.named[name]["oneOf"]:
            fields = dict(schema["properties"])
            tag = fields.pop("type")["const"]
            rows.append((f"`{tag}`", inline(schema.get("description", "")), self._fields(fields)))
        return table(("`type`", "meaning", "other fields"), rows)

    def values(self) -> str:
        rows = [(name, self.show(kind)) for name, kind in self.named.items() if _is_value(kind)]
        return table(("type", "in JSON"), sorted(rows))

    def _fields(self, fields: dict[str, Schema]) -> str:
        return "; ".join(f"`{field}`: {self.show(kind)}" for field, kind in fields.items())


def _is_value(schema: Schema) -> bool:
    return "properties" not in schema and "oneOf" not in schema


@cache
def field_notes() -> dict[str, dict[str, str]]:
    """For the name of a class: the docstring of each field that has one."""
    modules = (tree(path) for path in python_files("p2p_aios"))
    classes = (node for module in modules for node in module.body if isinstance(node, ast.ClassDef))
    return {node.name: dict(_notes(node)) for node in classes}


def _notes(record: ast.ClassDef) -> Iterator[tuple[str, str]]:
    for pair in pairwise(record.body):
        match pair:
            case ast.AnnAssign(target=ast.Name(id=field)), ast.Expr(value=ast.Constant(value=text)):
                yield field, re.sub(r"\bNone\b", "`null`", inline(text))
