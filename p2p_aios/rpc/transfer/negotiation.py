"""Reads what a client of `/ipfs/` asks for, from the query and the header `Accept`.

Source: Trustless Gateway Specification (specs.ipfs.tech); RFC 9110 §12.5.1.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from p2p_aios.errors import Invalid

BLOCK_TYPE: Final = "application/vnd.ipld.raw"
ARCHIVE_TYPE: Final = "application/vnd.ipld.car"
FILE_TYPE: Final = "application/octet-stream"
_FORMATS: Final = {"raw": BLOCK_TYPE, "car": ARCHIVE_TYPE}
_OTHER_FORMATS: Final = ("application/vnd.ipld.", "application/vnd.ipfs.", "application/x-tar")
"""Who asks for one of these is an IPFS program, and must not get the plain file instead."""
_VARIANTS: Final = {"version": ("1",), "order": ("dfs", "unk"), "dups": ("y", "n")}
"""Parameters of an archive, and the values that this node can serve."""
_SCOPES: Final = ("block", "entity", "all")
_ENTITY_BYTES: Final = re.compile(r"(-?[0-9]{1,19}):(-?[0-9]{1,19}|\*)")
_WEIGHT: Final = re.compile(r"0(\.[0-9]{0,3})?|1(\.0{0,3})?")


class WantedArchive(NamedTuple):
    """Which blocks a CAR archive contains."""

    scope: str
    """`dag-scope`: one of `_SCOPES`."""
    first: int
    """First byte of `entity-bytes`. Negative numbers count from the end."""
    last: int | None
    has_duplicates: bool

    def part_of(self, size: int) -> tuple[int, int | None]:
        """Start and end in a file of this size. Raises Invalid(`query_malformed`)."""
        if self.first >= max(1, size):
            raise Invalid("query_malformed", f"entity-bytes: the file has only {size} bytes")
        start = self.first if self.first >= 0 else max(0, size + self.first)
        if self.last is None:
            return start, None
        end = 1 + (self.last if self.last >= 0 else size + self.last)
        return (start, end) if start < end else (0, 0)


def choose_type(query: Mapping[str, str], accept: str) -> str:
    """The media type of the answer. Raises Invalid(`unknown_format`)."""
    if named := query.get("format"):
        offers = [_read_offer(_FORMATS.get(named, named))]
    else:
        offers = _read_accept(accept)
        if not any(kind.startswith(_OTHER_FORMATS) for kind, _ in offers):
            return FILE_TYPE
    for kind, parameters in offers:
        if kind == BLOCK_TYPE or (kind == ARCHIVE_TYPE and _is_served(parameters, query)):
            return kind
    raise Invalid(
        "unknown_format",
        "ask for the file itself, ?format=raw (a block) or ?format=car (version 1, depth first)",
    )


def read_archive_wish(query: Mapping[str, str], accept: str) -> WantedArchive:
    """Raises Invalid(`query_malformed`)."""
    scope = query.get("dag-scope", "all")
    if scope not in _SCOPES:
        raise Invalid("query_malformed", "dag-scope must be block, entity or all")
    first, last = 0, None
    if "entity-bytes" in query:
        asked = _ENTITY_BYTES.fullmatch(query["entity-bytes"])
        if asked is None:
            raise Invalid("query_malformed", "write entity-bytes as 0:99, 100:* or -1024:*")
        first, last = int(asked[1]), None if asked[2] == "*" else int(asked[2])
        scope = "block" if scope == "block" else "entity"
    offers = (given for kind, given in _read_accept(accept) if kind == ARCHIVE_TYPE)
    parameters = next((given for given in offers if _is_served(given, query)), {})
    return WantedArchive(scope, first, last, query.get("car-dups", parameters.get("dups")) != "n")


def _is_served(parameters: Mapping[str, str], query: Mapping[str, str]) -> bool:
    return all(
        query.get(f"car-{name}", parameters.get(name, values[0])) in values
        for name, values in _VARIANTS.items()
    )


def _read_accept(accept: str) -> list[tuple[str, dict[str, str]]]:
    """Media types with their parameters. The client likes the first one best."""
    weighed = []
    for offer in map(_read_offer, accept.split(",")):
        weight = offer[1].get("q", "1")
        weighed.append((float(weight) if _WEIGHT.fullmatch(weight) else 1.0, offer))
    return [offer for weight, offer in sorted(weighed, key=lambda pair: -pair[0]) if weight]


def _read_offer(text: str) -> tuple[str, dict[str, str]]:
    kind, *parameters = text.lower().split(";")
    pairs = (parameter.partition("=") for parameter in parameters)
    return kind.strip(), {name.strip(): value.strip(' \t"') for name, _, value in pairs}
