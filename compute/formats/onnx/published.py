"""Fetches the graph of a repository of Hugging Face, with the files that belong to it.

It then travels with a job, as a local one does. So no worker needs the repository.
"""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.answers.api import ModelUse
from compute.formats.onnx.canonical import GRAPH_BYTES_MAX, check_size
from compute.formats.onnx.companions import NAMES, find_companion
from compute.formats.onnx.tokens import CONFIG, MODULES
from compute.pretrained.api import (
    CROSS_ENCODER,
    FOR_CHATS,
    FileHasher,
    FindFile,
    check_memory,
    nearest_to,
    open_snapshot,
    read_settings,
)
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import HUB_PART

_GRAPHS: Final = ("onnx/model.onnx", "model.onnx", "onnx/model_quantized.onnx")
"""The first one that is small enough is taken."""
_SETTINGS: Final = (*NAMES, MODULES, CROSS_ENCODER, "added_tokens.json", "processor_config.json")
_OF_SENTENCES: Final = re.compile(
    r"(modules|config_sentence_transformers|sentence_[\w-]+_config|[0-9]_\w+/config)\.json"
)


@dataclass(frozen=True, slots=True)
class PublishedGraph:
    file: Path
    title: str
    origin: str
    """The file, the repository and the commit, for people."""
    hasher: FileHasher

    @property
    def note(self) -> str:
        return f"this is the ONNX graph {self.origin}"

    @property
    def has_modules(self) -> bool:
        return find_companion(self.file, MODULES) is not None

    def find_original(self) -> FindFile | None:
        """Fetch the settings of sentence-transformers from the model of which this is a conversion.

        That is the repository which config.json names, if it has the same name under another
        owner. Under any other name, it may be the base of a fine-tuning. Raises as `HubSnapshot`.
        """
        original = str(read_settings(find_companion(self.file, CONFIG)).get("_name_or_path"))
        name = self.title.partition("/")[2].removesuffix("-ONNX")
        if not re.fullmatch(f"{HUB_PART}/{re.escape(name)}", original):
            return None
        snapshot = open_snapshot(original, self.hasher)
        files = [file for file in snapshot.list_files() if _OF_SENTENCES.fullmatch(file)]
        paths = {file: snapshot.fetch(file) for file in files}
        snapshot.remember({})
        return paths.get

    @contextmanager
    def naming_faults(self) -> Iterator[None]:
        """Say which file is refused, since its user has named none."""
        try:
            yield
        except Invalid as fault:
            fault.message = f"{self.origin}: {fault.message}"
            raise


def has_graph(name: str, use: ModelUse) -> bool:
    """Tell whether a name is that of a repository with a graph, which may be worth its download."""
    # Only a file of the user's own choice is parsed and run outside the sandbox.
    if use.parameters_max is not None or os.path.lexists(name):
        return False
    with suppress(Invalid, Unavailable):
        snapshot = open_snapshot(name, FileHasher(use.on_progress, use.renews))
        files = snapshot.list_files()
        if any(graph in files for graph in _GRAPHS):
            writes = nearest_to(read_settings(snapshot.fetch(CONFIG))) == FOR_CHATS
            return not writes or use.skill is not None or MODULES in files
    return False


def fetch_graph(name: str, use: ModelUse) -> PublishedGraph | None:
    """Download what the cache lacks. None if the name is that of no such repository.

    Raises Invalid(`graph_unsupported`), and as `HubSnapshot` and `check_memory`.
    """
    if name.lower().endswith(".onnx") or not has_graph(name, use):
        return None
    snapshot = open_snapshot(name, hasher := FileHasher(use.on_progress, use.renews))
    files = snapshot.list_files()
    graph, *data = _choose_graph(files, snapshot.size)
    settings = [
        file
        for file in files
        if file.removeprefix("onnx/") in _SETTINGS or _OF_SENTENCES.fullmatch(file)
    ]
    snapshot.check_disk([graph, *data])
    for file in (*settings, graph, *data):
        snapshot.fetch(file)
    snapshot.remember({})
    origin = f"{graph} of {snapshot.repository}@{snapshot.commit}"
    return PublishedGraph(snapshot.folder / graph, snapshot.repository, origin, hasher)


def _choose_graph(files: list[str], size_of: Callable[[str], int | None]) -> list[str]:
    """A graph, and then its external data, whose names begin with its own."""
    for graph in filter(files.__contains__, _GRAPHS):
        parts = sorted(file for file in files if file.startswith(graph))
        if (size := sum(size_of(file) or 0 for file in parts)) <= GRAPH_BYTES_MAX:
            break
    check_size(size)
    check_memory(size)
    return parts
