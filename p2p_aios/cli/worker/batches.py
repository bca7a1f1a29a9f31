"""The options with which the owner of a worker allows batch jobs."""

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.bases import allowed_batches

if TYPE_CHECKING:
    from compute.contributor.api import BatchConsent

_option = partial(typer.Option, rich_help_panel="Batch jobs, which need no data of yours")


@dataclass(frozen=True, slots=True)
class BatchConsentOptions:
    allow_batch: Annotated[
        list[str] | None,
        _option(
            metavar="MODEL",
            help="Run anybody's batch jobs with this pretrained model: a folder, OWNER/NAME or "
            "'OWNER/*'. Repeat it for more. Models without a pretrained base are then allowed "
            "too; `tables` allows only those.",
        ),
    ] = None
    threads: Annotated[
        int | None,
        _option(
            min=1,
            max=1024,
            help="Threads for batch jobs. On Ray: the most actors, of one thread "
            "each. Default: one for each core that your machines offer; 1 without Ray.",
        ),
    ] = None

    def consent(self, parameters_max: int) -> "BatchConsent | None":
        """Raises typer.BadParameter."""
        from compute.contributor.api import BatchConsent

        if self.allow_batch:
            bases = checked(allowed_batches)(self.allow_batch, parameters_max)
            return BatchConsent(bases, self.threads)
        if self.threads:
            raise typer.BadParameter("--threads needs --allow-batch")
        return None
