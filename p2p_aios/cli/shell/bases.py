"""Options that name pretrained models, and getting these with a progress bar."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import typer

from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.system.paths import with_folders
from p2p_aios.types.pretrained import OWNER_PARAMETERS, TABLES_ONLY, AcceptedBases, AllowedBases

if TYPE_CHECKING:
    from compute.features.api import FeaturesDocument

LABEL_HELP: Final = "The column to predict. Chats in a common form need none."


def allowed_bases(names: Sequence[str], parameters_max: int = OWNER_PARAMETERS) -> AllowedBases:
    """Raises Invalid(`bases_malformed`)."""
    allowed = AllowedBases(with_folders(names, Path()), parameters_max)
    allowed.check()
    return allowed


def allowed_batches(names: Sequence[str], parameters_max: int = OWNER_PARAMETERS) -> AllowedBases:
    """The pretrained models among the values of --allow-batch. Raises as `allowed_bases`."""
    return allowed_bases([name for name in names if name != TABLES_ONLY], parameters_max)


def fetch_allowed(allowed: AllowedBases) -> AcceptedBases | None:
    """None if there are none. Raises as `open_pretrained`."""
    if not allowed.models:
        return allowed.of_owners if allowed.names else None
    from compute.pretrained.api import accept_bases

    with open_steps() as show:
        return accept_bases(allowed, show)


def fetch_base_of(features: "FeaturesDocument") -> None:
    """Get the pretrained model that they name, if any. Raises as `find_base`."""
    from compute.features.api import inputs_of

    if base := inputs_of(features).base:
        from compute.pretrained.api import find_base

        with open_steps() as show:
            find_base(base, on_progress=show)


def choose_label(label: str | None, base: str | None) -> str:
    """It gets the base first. Raises as `open_pretrained`."""
    from compute.planning.api import CHATS

    if base:
        from compute.pretrained.api import open_base

        with open_steps() as show:
            if open_base(base, show).architecture.is_decoder:
                return label or CHATS
    if label is None:
        raise typer.BadParameter("name the column to predict with --label")
    return label
