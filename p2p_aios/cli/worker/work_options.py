"""The options with which the owner of a worker says which work it takes."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer
from typer import Option

from compute.contributor.offering import (
    BATCH_CAPACITY,
    BATCH_OWNERS,
    CAPACITY,
    CAPACITY_MAX,
    USUAL_KINDS,
)
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.bases import DraftOption, allowed_batches
from p2p_aios.cli.worker.options import FeeMaxOption
from p2p_aios.system.paths import with_folders
from p2p_aios.types.brought import BROUGHT_MIB_MAX

if TYPE_CHECKING:
    from compute.contributor.api import BatchConsent


KINDS: Final = ",".join(kind.name.lower() for kind in USUAL_KINDS)


@dataclass(frozen=True, slots=True)
class ContributorOptions:
    HEADING = "Its place as a worker"

    is_registered: Annotated[
        bool, Option("--register/--no-register", help="Register this contributor on the chain.")
    ] = True
    folder: Annotated[
        Path | None,
        Option(
            help="Folder for committed updates. Do not delete it. Default: "
            "$AIOS_HOME/workers/ADDRESS."
        ),
    ] = None
    page: Annotated[
        int | None,
        Option(
            min=0,
            max=65535,
            metavar="[PORT]",
            help="Serve a page with requests, log and budget, only for you on this machine. `aios "
            "worker page` opens it. Without PORT, it takes a free one.",
        ),
    ] = None
    home: Annotated[
        str | None,
        Option(
            metavar="ADDRESS",
            help="Home: validator at which others look for your updates. Default: the node.",
        ),
    ] = None
    capacity: Annotated[
        int | None,
        Option(
            min=1,
            max=CAPACITY_MAX,
            help=f"Jobs at the same time. Default: {CAPACITY}; {BATCH_CAPACITY} with "
            "--allow-batch, and on Ray then one for each core that has 2 AIOS of the bond.",
        ),
    ] = None
    kinds: Annotated[
        str | None,
        Option(
            help=f"Kinds of job to accept, separated by commas. Default: {KINDS}; none with "
            "--allow-study; standing without --data. --allow-batch adds batch."
        ),
    ] = None
    bond: Annotated[
        str | None,
        Option(
            metavar="AIOS",
            help="Coins to lock for the place as a worker. `aios worker retire` returns them. "
            "Default: the minimum. If all places are taken, a higher bond gets one.",
        ),
    ] = None
    fee_max: FeeMaxOption = "0.1"


@dataclass(frozen=True, slots=True)
class BatchConsentOptions:
    HEADING = "Batch and training jobs, which need no data of yours"

    allow_batch: Annotated[
        list[str] | None,
        Option(
            metavar="MODEL",
            help="Run anybody's batch and training jobs with this pretrained model: a folder, "
            "a GGUF file, OWNER/NAME[:TYPE] or 'OWNER/*'. Repeat it for more. Models without a "
            "pretrained base are then allowed too; `tables` allows only those. Default: "
            f"{' and '.join(BATCH_OWNERS)} for an invited worker.",
        ),
    ] = None
    brought_mib: Annotated[
        int,
        Option(
            min=0,
            max=BROUGHT_MIB_MAX,
            help="Also run anybody's ONNX models and Hugging Face folders up to this size, which "
            "come with their batches. It needs --allow-batch, or the invitation of a worker.",
        ),
    ] = 0
    threads: Annotated[
        int | None,
        Option(
            min=1,
            max=1024,
            help="Threads for batches, and as many for trainings. On Ray: of all actors "
            "together. Default: one for each core that your machines offer; 1 without Ray.",
        ),
    ] = None
    draft: DraftOption = None
    min_price: Annotated[
        str | None,
        Option(
            metavar="AIOS",
            help="Lowest payment for a part, or for a single job. Default, and at least: your "
            "fees for it.",
        ),
    ] = None

    def consent(self, parameters_max: int) -> "BatchConsent | None":
        """Raises typer.BadParameter."""
        from compute.contributor.api import BatchConsent

        if self.allow_batch:
            bases = checked(allowed_batches)(self.allow_batch, parameters_max)
            draft = None if self.draft is None else with_folders([self.draft], Path())[0]
            return BatchConsent(replace(bases, brought_mib=self.brought_mib), self.threads, draft)
        if self.brought_mib:
            raise typer.BadParameter("--brought-mib needs --allow-batch, such as `tables`")
        if self.threads:
            raise typer.BadParameter("--threads needs --allow-batch")
        if self.draft is not None:
            raise typer.BadParameter("--draft needs --allow-batch")
        return None
