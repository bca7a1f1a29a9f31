"""`aios db archive`."""

import math
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import ConfigOption, checked
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.storage_access import Owning
from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.units import Cid, format_amount

if TYPE_CHECKING:
    from p2p_aios.node.archive.api import ArchiveFolder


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
    from p2p_aios.node.archive.api import adopt_archive, open_archive
    from p2p_aios.node.config import load_config

    if (days is None) == (to is None) or (days is not None and math.isnan(days)):
        raise typer.BadParameter("give either --days NUMBER or --to FOLDER")
    settings = load_config(config)
    with open_archive(settings, to) as folder:
        key = None if days is None else owning.unlock()
        before = folder.index.height
        if after is not None:
            ask(lambda client: adopt_archive(client, folder, Cid(after)))
        told = _fill(folder) if key is None or days is None else _publish(folder, key, days)
        index, kept_days = folder.index, settings.store.keep_history_days
        told |= {
            "height": index.height,
            "epochs": index.height // folder.epoch_blocks,
            "new_blocks": index.height - before,
            "parts": len(index.parts),
            "bytes": sum(part.bytes for part in index.parts),
        }
        if kept_days is not None and kept_days != math.inf:
            left = kept_days - folder.days_behind()
            told["repeat_within_days"] = round(max(0.0, left), 2)
    if not index.parts:
        warn(f"No epoch is finished yet. The first one ends at height {folder.epoch_blocks}.")
    emit_fields(told)


def _fill(folder: "ArchiveFolder") -> dict[str, Any]:
    with open_progress("Packing") as show:
        folder.fill(show)
    return {"archive": str(folder.path) if folder.index.parts else None}


def _publish(folder: "ArchiveFolder", key: KeyPair, days: float) -> dict[str, Any]:
    from p2p_aios.node.archive.api import publish_archive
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
