"""Describes the JSON that no record declares: the Batch API, the rows of jobs, and rankings.

It reads their names in the source. The stored answers of a release show what they mean.
"""

import ast
import re
from collections.abc import Iterator, Mapping

from tests.releases.surface import manual, source
from tests.releases.surface.lock import Section, listing

BATCH_API = ("rpc.batch_api", "service.batch_api", "batch.openai_files")
ROWS = ("chats", "columns", "embedding_requests", "reading", "writing")
INTERFACES = {
    "the Batch API": ("reference/batch-api.md", BATCH_API),
    "the rows of jobs": ("reference/jobs.md", ("service.rows", *(f"batch.{it}" for it in ROWS))),
    "rankings": ("reference/hub.md", ("protocols.rerank", "answers.rankings")),
}
"""Each with its page of the manual, and with the modules that read and write it."""
SINCE_ENGINES = {
    "the Batch API": ("batch.requests", "batch.embedding_requests"),
    "the rows of jobs": (
        "batch.requests",
        "batch.blocks",
        "batch.tasks",
        "trained.predicting",
        "compute.engines",
    ),
}
"""The modules that have taken over parts of that after release 0.13.1."""


def describe_plain_json(locked: Mapping[str, set[str]]) -> dict[str, Section]:
    if "compute.service" not in source.modules():
        return {}
    from compute.batch.api import ENDPOINTS
    from p2p_aios.types.node_jobs import JOB_FILES, MODEL_ARCHIVE

    sections = {
        "http files of a job": listing((*JOB_FILES, MODEL_ARCHIVE)),
        "http endpoints of the Batch API": listing(ENDPOINTS),
    }
    for name, (page, places) in INTERFACES.items():
        if "compute.engines" in source.modules():
            places += SINCE_ENGINES.get(name, ())
        heading = f"http words of {name}"
        told = manual.code_words(page) | locked.get(heading, set())
        texts = {text for place in places for text in source.constants(str, place)}
        sections[heading] = listing(sorted(told & texts | _values(places)))
        sections[f"http fields of {name}"] = listing(_written(places))
        sections[f"http parameters of {name}"] = listing(sorted(set(_accepted(places))))
    return {heading: section for heading, section in sections.items() if section}


def _written(places: tuple[str, ...]) -> list[str]:
    """The keys of dictionaries. Those of one that names its `object` stand after that name."""
    fields = set()
    for place in places:
        for node in source.nodes(ast.Dict, place):
            values = dict(zip(map(_spell, node.keys), node.values, strict=True))
            kind = _spell(values.get("object"))
            keys = (key for key in values if key and " " not in _spell(values[key]))  # no messages
            fields |= {f"{kind}.{key}" if kind else key for key in keys}
        fields |= {_spell(node.key) for node in source.nodes(ast.DictComp, place)}
        entries = source.nodes(ast.Subscript, place)
        fields |= {_spell(node.slice) for node in entries if isinstance(node.ctx, ast.Store)}
    return sorted(fields - {""})


def _values(places: tuple[str, ...]) -> set[str]:
    """Fixed words such as a status, and the patterns of ids and columns."""
    nodes = [it for place in places for node in source.nodes(ast.Dict, place) for it in node.values]
    nodes += [node for place in places for node in source.nodes(ast.JoinedStr, place)]
    return {word for word in map(_spell, nodes) if re.fullmatch("[a-z_-]+({})?", word)}


def _accepted(places: tuple[str, ...]) -> Iterator[str]:
    """The names in the lists against which requests are checked."""
    for place in places:
        lists = [call.args[1] for call in source.calls("check_names", within=place)]
        constants = source.nodes(ast.AnnAssign, place)
        lists += [it.value for it in constants if ast.unparse(it.target).endswith("PARAMETERS")]
        for names in lists:
            yield from filter(None, map(_spell, getattr(names, "elts", ())))


def _spell(node: ast.expr | None) -> str:
    """A text that is written out, with `{}` for what is filled in. Anything else is empty."""
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.JoinedStr(parts):
            return "".join(_spell(part) or "{}" for part in parts)
    return ""
