"""Archives the chain of a node, and replays it from an archive and the node's own blocks."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from tempfile import TemporaryDirectory
from typing import Any, Final

from p2p_aios.codec.cid import parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.node.archive.index import INDEX_FILE, ArchiveIndex, load_index
from p2p_aios.node.archive.packing import ArchiveFolder, open_archive_folder
from p2p_aios.node.archive.parts import ArchivedBlock, open_part, read_part
from p2p_aios.node.archive.publishing import fetch_index, fetch_part
from p2p_aios.node.chain.replay import Replay, replay_chain
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk.client import Client
from p2p_aios.store.compact import require_chain
from p2p_aios.store.lmdb import DATA_FILE
from p2p_aios.store.reading import open_reading
from p2p_aios.system.files import open_result
from p2p_aios.system.refusal import attempting
from p2p_aios.types.genesis import chain_id
from p2p_aios.units import Hash

OWN_FOLDER: Final = "archive"
"""In the node's data folder. It has the index of the archive on the storage network."""
AskNode = Callable[[Callable[[Client], Awaitable[Any]]], Any]
"""Runs a question with the user's client. Only an archive on the storage network needs it."""


@contextmanager
def open_archive(config: NodeConfig, place: Path | None) -> Iterator[ArchiveFolder]:
    """An archive for the node's blocks: in `place`, or else its own one.

    Raises as `require_chain` and `open_archive_folder`.
    """
    genesis, data = load_genesis(config.node.genesis), config.node.data
    require_chain(data / "chain")
    with (
        closing(open_reading(data / "chain")) as store,
        open_archive_folder(place or data / OWN_FOLDER, genesis, store.snapshot) as folder,
    ):
        yield folder


def replay_node(
    config: NodeConfig,
    program: str | None,
    scratch: Path | None,
    archive: str | None,
    ask: AskNode,
    progress: Callable[[float], None],
) -> Replay:
    """Execute all blocks again. program: MODULE:NAME of a `NodeProgram`. archive: folder or CID.

    Raises Invalid: `program_unusable`, `archive_missing`; Unavailable(`folder_unwritable`); and as
    `replay_chain`.
    """
    rulebook = RULEBOOK if program is None else _load_rulebook(program)
    genesis, folder = load_genesis(config.node.genesis), config.node.data / "chain"
    if archive is None:
        require_chain(folder)
    with attempting("folder_unwritable", f"write {scratch or 'the folder for temporary files'}"):
        temporary = TemporaryDirectory(prefix="aios-replay-", dir=scratch)
    with temporary as name, ExitStack() as stack:
        own, place = None, Path(name)
        if (folder / DATA_FILE).is_file():
            own = stack.enter_context(closing(open_reading(folder))).snapshot
        if archive is None:
            return replay_chain(genesis, own, rulebook, place, progress)
        index, source = _find_archive(archive, chain_id(genesis), ask)
        blocks = _read_blocks(index, source, place, ask)
        return replay_chain(genesis, own, rulebook, place, progress, blocks, index.height)


def _load_rulebook(program: str) -> Rulebook:
    # Imported here: it brings libp2p along.
    from p2p_aios.node.program import NodeProgram

    try:
        named = resolve_name(program)
    except (ImportError, AttributeError, ValueError) as error:
        raise Invalid(
            "program_unusable",
            f"cannot load {program!r}: {error}; install its module, or name its folder in "
            "PYTHONPATH",
        ) from None
    if not isinstance(named, NodeProgram):
        raise Invalid("program_unusable", f"{program!r} is no NodeProgram; write it as MODULE:NAME")
    return named.rulebook


def _find_archive(name: str, chain: Hash, ask: AskNode) -> tuple[ArchiveIndex, Path | None]:
    """Its index, and its folder unless it is on the storage network."""
    path = Path(name)
    folder = path.parent if path.name == INDEX_FILE else path
    with suppress(OSError):
        if folder.is_dir() and (index := load_index(folder, chain)) is not None:
            return index, folder
    try:
        cid = parse_cid(name)
    except Invalid:
        raise Invalid(
            "archive_missing",
            f"{name!r} is neither a folder with an {INDEX_FILE} nor the name of an archive, as "
            "`aios db archive` prints it",
        ) from None
    return ask(lambda client: fetch_index(client, cid, chain)), None


def _read_blocks(
    index: ArchiveIndex, folder: Path | None, scratch: Path, ask: AskNode
) -> Iterator[ArchivedBlock]:
    """A fetched part lies in `scratch` while it is read."""
    for part in index.parts:
        local = folder if part.object is None else None
        if local is None:
            with open_result(scratch / part.name) as draft:
                ask(partial(fetch_part, part=part, file=draft))
        with open_part(local or scratch, part) as file:
            yield from read_part(file, part)
        (scratch / part.name).unlink(missing_ok=True)
