"""Stores a `SiteConfig` as JSON, with the names of its fields. What is left out has its default.

    {"format": 1, "folder": "./", "nodes": ["https://a.example.org"],
     "data": {"tables": {"main": "./patients.csv"}}, "cluster": {"type": "OwnHead", "cpus": 4}}

Relative paths start at the file's folder. The values of the chain are written as in the RPC.
`codec.schema` cannot do the rest: it knows no paths, sets, floats or omitted fields.
"""

import json
import math
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import MISSING, Field, fields, is_dataclass, replace
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, Final, NewType, Union, get_args, get_origin, get_type_hints

from compute.contributor.config import SiteConfig
from p2p_aios import documents
from p2p_aios.codec import schema
from p2p_aios.codec.url import parse_url
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, shown, shown_name
from p2p_aios.errors import Invalid
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.system.files import replace_file
from p2p_aios.types.compute import JobKind

FORMAT: Final = 1
FILE_BYTES_MAX: Final = 4 << 20
_UNSTORED: Final = ("normals", "proven_for")
"""Fields of `DpSgd` that no owner sets."""
_NOT_FINITE: Final = [{"float": name} for name in ("inf", "-inf", "nan")]


def write_site_config(path: Path, config: SiteConfig, root: Path | None = None) -> None:
    """Write a file that only its owner can read. Raises OSError.

    root: a folder with the file in it that may be moved. Paths within it become relative.
    """

    def spell(place: Path) -> str:
        if root is not None and place.is_relative_to(root):
            return f"./{os.path.relpath(place, path.parent)}"
        return str(place.absolute())

    document = {"format": FORMAT, **_encode(SiteConfig, config)}
    replace_file(path, f"{json.dumps(document, indent=1, default=spell)}\n".encode())


def read_site_config(path: Path) -> SiteConfig:
    """Raises Invalid(`site_config_malformed`), which names the field at fault."""
    try:
        text = documents.decode_text(documents.read_file(path, FILE_BYTES_MAX))
        document = documents.parse_json(text, float)
        if not isinstance(document, dict) or document.pop("format", None) != FORMAT:
            raise FileMalformed(f'it needs "format": {FORMAT}; a later format needs a later AIOS')
        config: SiteConfig = _decode(SiteConfig, document, path.parent.resolve())
        config.consent.validate()
        return replace(config, nodes=tuple(map(parse_url, config.nodes)))
    except (FileMissing, FileUnreadable, FileMalformed, Invalid) as fault:
        why = f"{shown(path)} is no configuration of a site: {fault}"
        raise Invalid("site_config_malformed", why) from None


def _encode(kind: Any, value: Any) -> Any:
    if value is None or isinstance(value, Path):
        return value
    if members := _members(kind):
        if len(members) > 1 and is_dataclass(value):
            return {"type": type(value).__name__, **_encode(type(value), value)}
        return _encode(members[-1], value)
    if _has_schema(kind):
        return schema.to_json(value, kind)
    if is_dataclass(kind):
        hints = _stored_fields(kind)
        given = (f.name for f in fields(kind) if getattr(value, f.name) != _default(f))
        return {name: _encode(hints[name], getattr(value, name)) for name in given if name in hints}
    if isinstance(value, Mapping):
        return {name: _encode(get_args(kind)[1], item) for name, item in value.items()}
    if isinstance(value, tuple | frozenset):
        items = sorted(value) if isinstance(value, frozenset) else value
        return [_encode(get_args(kind)[0], item) for item in items]
    if isinstance(value, float) and not math.isfinite(value):
        return {"float": str(value)}
    return value


def _decode(kind: Any, value: Any, folder: Path) -> Any:
    """Raises FileMalformed, which repeats no value."""
    origin, parts = get_origin(kind), get_args(kind)
    if members := _members(kind):
        return None if value is None and NoneType in parts else _choose(members, value, folder)
    if _has_schema(kind):
        with suppress(Invalid):
            return schema.from_json(kind, value)
    elif is_dataclass(kind) and isinstance(value, dict):
        return _decode_record(kind, value, folder)
    elif origin in (dict, Mapping) and isinstance(value, dict):
        return {name: _decode(parts[1], item, folder) for name, item in value.items()}
    elif origin in (tuple, frozenset) and isinstance(value, list):
        kinds = [parts[0]] * len(value) if origin is frozenset or ... in parts else parts
        if len(kinds) == len(value):
            return origin(_decode(*pair, folder) for pair in zip(kinds, value, strict=True))
    elif kind is Path and isinstance(value, str) and value and "\0" not in value:
        return Path(value if os.path.isabs(value) else os.path.normpath(folder / value))
    elif kind is float and value in _NOT_FINITE:
        return float(value["float"])
    elif type(value) is kind or (kind is float and type(value) is int):
        return value
    raise FileMalformed("its value has the wrong type, or is out of range")


def _choose(members: list[Any], value: Any, folder: Path) -> Any:
    """Decode a member of a union. A text is a CID rather than a path."""
    if len(members) > 1 and is_dataclass(members[0]):
        named = value.pop("type", None) if isinstance(value, dict) else None
        names = [member.__name__ for member in members]
        if named not in names:
            raise FileMalformed(f"its type must be one of {', '.join(names)}")
        return _decode(members[names.index(named)], value, folder)
    for member in members[1:]:
        with suppress(FileMalformed):
            return _decode(member, value, folder)
    return _decode(members[0], value, folder)


def _decode_record(kind: Any, given: dict[str, Any], folder: Path) -> Any:
    hints, values = _stored_fields(kind), {}
    for name, value in given.items():
        if name not in hints:
            raise FileMalformed(f"unknown {shown_name(name)}; known here: {', '.join(hints)}")
        if isinstance(value, int | float) and value < 0:
            raise FileMalformed(f"{name} must not be negative")
        try:
            values[name] = _decode(hints[name], value, folder)
        except FileMalformed as fault:
            raise FileMalformed(f"{name}: {fault}") from None
    for field in fields(kind):
        if field.name not in values and _default(field) is MISSING:
            raise FileMalformed(f"{field.name} is missing")
    return kind(**values)


def _members(kind: Any) -> list[Any]:
    """The types of a union, without None. Any other type has none."""
    is_union = get_origin(kind) in (Union, UnionType)
    return [member for member in get_args(kind) if is_union and member is not NoneType]


def _has_schema(kind: Any) -> bool:
    return isinstance(kind, NewType) or get_origin(kind) is Annotated or kind in (Trusted, JobKind)


def _stored_fields(kind: Any) -> dict[str, Any]:
    hints = get_type_hints(kind, include_extras=True)
    return {field.name: hints[field.name] for field in fields(kind) if field.name not in _UNSTORED}


def _default(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()
