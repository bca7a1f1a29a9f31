"""`aios db archive`, and how `aios db replay` reads what it has made."""

import math
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.shell.arguments import ConfigOption, checked
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.storage_access import Owning
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.system.files import open_result
from p2p_aios.units import Cid, Hash, format_amount

if TYPE_CHECKING:
    from p2p_aios.crypto.keys import KeyPair
    from p2p_aios.node.archive.index import ArchiveIndex, ArchivePart
    from p2p_aios.node.archive.packing import ArchiveFolder
    from p2p_aios.node.archive.parts import ArchivedBlock

OWN_FOLDER: Final = "archive"
"""In the node's data folder. It has the index of the archive on the storage network."""


@spread
def archive(
    owning: Owning,
    config: ConfigOption = Path("node.toml"),
    days: Annotated[
        float | None,
        typer.Option(min=0.001, max=36500, help="Pay storage providers to keep it for so long."),
    ] = None,
    to: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="Write it into this folder instead. This is free."),
    ] = None,
    after: Annotated[
        bytes | None,
        typer.Option(
            parser=checked(parse_cid),
            metavar="ARCHIVE",
            help="Go on with this archive on the storage network, for example another node's.",
        ),
    ] = None,
) -> None:
    """Put all finished epochs on the storage network, where everybody can read them.

    Run it again to add the newer epochs, and to pay for longer. If it breaks off, it goes on where
    it was. The node may keep running. The command prints the name for `aios db replay --archive`,
    and what the archive costs.

    \b
    aios db archive --config mynode/node.toml --days 365
    aios db archive --config mynode/node.toml --to /backup/chain
    """
    from p2p_aios.node.archive.packing import open_archive_folder
    from p2p_aios.node.config import load_config
    from p2p_aios.node.identity import load_genesis
    from p2p_aios.storage.retention import DAY_MS
    from p2p_aios.store.compact import require_chain
    from p2p_aios.store.reading import open_reading

    if (days is None) == (to is None) or (days is not None and math.isnan(days)):
        raise typer.BadParameter("give either --days NUMBER or --to FOLDER")
    settings = load_config(config)
    genesis, data = load_genesis(settings.node.genesis), settings.node.data
    require_chain(data / "chain")
    key = None if days is None else owning.unlock()
    with (
        closing(open_reading(data / "chain")) as store,
        open_archive_folder(to or data / OWN_FOLDER, genesis, store.snapshot) as folder,
    ):
        before = folder.index.height
        if after is not None:
            _adopt(folder, Cid(after))
        told = _fill(folder) if key is None or days is None else _publish(folder, key, days)
        index, kept_days = folder.index, settings.store.keep_history_days
        told |= {
            "height": index.height,
            "epochs": index.height // genesis.params.epoch_blocks,
            "new_blocks": index.height - before,
            "parts": len(index.parts),
            "bytes": sum(part.bytes for part in index.parts),
        }
        if kept_days is not None and kept_days != math.inf:
            left = kept_days - folder.age_of_next() / DAY_MS
            told["repeat_within_days"] = round(max(0.0, left), 2)
    if not index.parts:
        warn(
            f"No epoch is finished yet. The first one ends at height {genesis.params.epoch_blocks}."
        )
    emit_fields(told)


def _adopt(folder: "ArchiveFolder", name: Cid) -> None:
    """The folder's own index stays if it is as long: a script may pass the same name each time."""
    from p2p_aios.node.archive.publishing import fetch_index

    other = ask(lambda client: fetch_index(client, name, folder.index.chain_id))
    if other.height > folder.index.height:
        folder.note(other)


def _fill(folder: "ArchiveFolder") -> dict[str, Any]:
    folder.require_parts()
    with open_progress("Packing") as show:
        first = folder.index.height
        while folder.pack():
            show((folder.index.height - first) / (folder.goal - first))
    return {"archive": str(folder.path) if folder.index.parts else None}


def _publish(folder: "ArchiveFolder", key: "KeyPair", days: float) -> dict[str, Any]:
    from p2p_aios.node.archive.publishing import publish_archive
    from p2p_aios.sdk.storage import StorageClient

    with open_steps() as show:
        open_storage = partial(StorageClient, key=key, on_progress=show, on_warning=warn)
        packing = partial(show, "Packing")
        done = ask(lambda client: publish_archive(open_storage(client), folder, days, packing))
    if done is None:
        return {"archive": None}
    if done.unpaid:
        warn(
            f"This key does not pay for {len(done.unpaid)} of the parts, the first of which is "
            f"{done.unpaid[0].name}. They are lost unless somebody else does."
        )
    cost = done.cost_per_day
    return {
        "archive": format_cid(done.name),
        "cost_per_day": cost if current().is_json else f"{format_amount(cost)} AIOS",
        "days_left": round(done.days_left, 2),
    }


@dataclass(frozen=True, slots=True)
class NamedArchive:
    """An archive that the user has named: a folder, or an index on the storage network."""

    index: "ArchiveIndex"
    folder: Path | None
    scratch: Path
    """Where a fetched part lies while it is read."""

    def blocks(self) -> Iterator["ArchivedBlock"]:
        from p2p_aios.node.archive.parts import read_part

        for part in self.index.parts:
            with self._open(part) as file:
                yield from read_part(file, part)

    @contextmanager
    def _open(self, part: "ArchivePart") -> Iterator[IO[bytes]]:
        from p2p_aios.node.archive.parts import open_part
        from p2p_aios.node.archive.publishing import fetch_part

        if self.folder is not None and part.object is None:
            with open_part(self.folder, part) as file:
                yield file
            return
        with open_result(self.scratch / part.name) as draft:
            ask(lambda client: fetch_part(client, part, draft))
        with open_part(self.scratch, part) as file:
            yield file
        (self.scratch / part.name).unlink()


def find_archive(name: str, chain_id: Hash, scratch: Path) -> NamedArchive:
    """Raises Invalid(`archive_missing`), and as `load_index` and `fetch_index`."""
    from p2p_aios.node.archive.index import INDEX_FILE, load_index
    from p2p_aios.node.archive.publishing import fetch_index

    path = Path(name)
    folder = path.parent if path.name == INDEX_FILE else path
    with suppress(OSError):
        if folder.is_dir() and (index := load_index(folder, chain_id)) is not None:
            return NamedArchive(index, folder, scratch)
    try:
        cid = parse_cid(name)
    except Invalid:
        raise Invalid(
            "archive_missing",
            f"{name!r} is neither a folder with an {INDEX_FILE} nor the name of an archive, as "
            "`aios db archive` prints it",
        ) from None
    return NamedArchive(ask(lambda client: fetch_index(client, cid, chain_id)), None, scratch)
