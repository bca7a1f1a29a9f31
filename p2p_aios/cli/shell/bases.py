"""Options that name pretrained models, and getting these with a progress bar."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.errors import Invalid
from p2p_aios.system.paths import with_folders
from p2p_aios.system.terminal import warn
from p2p_aios.types.pretrained import OWNER_PARAMETERS, TABLES_ONLY, AcceptedBases, AllowedBases

if TYPE_CHECKING:
    from compute.features.api import FeaturesDocument
    from compute.pretrained.api import CheckModel, Pretrained

LABEL_HELP: Final = "The column to predict. Chats in a common form need none."
DraftOption = Annotated[
    str | None,
    typer.Option(
        "--draft",
        metavar="MODEL",
        help="A smaller model with the same tokens, whose guesses make chats faster. It changes "
        "no answer.",
    ),
]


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


def fetch_draft(name: str | None) -> "Pretrained | None":
    """Get the model of --draft, if there is one. Raises as `open_draft`."""
    if name is None:
        return None
    from compute.answers.drafts.api import open_draft

    with open_steps() as show:
        return open_draft(name, show)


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

    missing = "name the column to predict with --label"
    if not base:
        if label is None:
            raise typer.BadParameter(missing)
        return label
    from compute.pretrained.api import FOR_CHATS, check_learns_texts

    def check(pretrained: "Pretrained") -> None:
        check_learns_texts(pretrained)
        if label is None and not pretrained.architecture.is_decoder:
            raise typer.BadParameter(f"{missing}: an encoder cannot learn chats. {FOR_CHATS}")

    _fetch_for_training(base, check)
    return label or CHATS


def fetch_study_base(base: str, has_text: bool, is_tuned: bool) -> None:
    """Raises Invalid: `pretrained_misfit`, `wish_malformed`, and as `open_pretrained`."""
    from compute.pretrained.api import FOR_IMAGES, check_encoder, check_trainable

    def check(pretrained: "Pretrained") -> None:
        if pretrained.takes_images and not is_tuned:
            return
        check_trainable(pretrained)
        check_encoder(pretrained)
        if not has_text:
            why = f"this base reads texts; give --text and --label. {FOR_IMAGES}"
            raise Invalid("wish_malformed", why)

    _fetch_for_training(base, check)


def _fetch_for_training(base: str, check: "CheckModel") -> None:
    from compute.pretrained.api import HEAD_UNUSED, open_base

    with open_steps() as show:
        pretrained = open_base(base, show, check=check)
    if pretrained.head:
        warn(f"warning: {HEAD_UNUSED}")
