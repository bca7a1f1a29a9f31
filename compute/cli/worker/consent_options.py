"""Options of `aios worker join` for what the owner's data may be used for."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import SUBMITTERS_MAX
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.contributor.consent import Consent
    from compute.contributor.orders import ChainSource

_PANEL = "What your data may be used for"


@dataclass(frozen=True, slots=True)
class ConsentOptions:
    """The values of these options."""

    submitters: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-submitter",
            metavar="ADDRESS",
            help="Also train for the learning tasks and jobs of this account. Repeat it for more.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    is_any_task: Annotated[
        bool,
        typer.Option(
            "--allow-any-task",
            help="Train for the learning tasks of everybody, also of strangers.",
            rich_help_panel=_PANEL,
        ),
    ] = False
    rows_min: Annotated[
        int,
        typer.Option(min=1, help="Do not train with fewer rows.", rich_help_panel=_PANEL),
    ] = 32
    steps_min: Annotated[
        int,
        typer.Option(min=1, help="Do not train an update in fewer steps.", rich_help_panel=_PANEL),
    ] = 4
    passes_max: Annotated[
        int,
        typer.Option(
            min=1, help="Do not use your rows more often for an update.", rich_help_panel=_PANEL
        ),
    ] = 16
    clip: Annotated[
        float,
        typer.Option(help="Largest influence of one row on a step.", rich_help_panel=_PANEL),
    ] = 4.0
    noise: Annotated[
        float,
        typer.Option(
            min=0,
            help="Noise that hides this influence, in units of --clip.",
            rich_help_panel=_PANEL,
        ),
    ] = 0.25
    modules: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-module",
            metavar="PATH",
            help="Also train this PyTorch module, e.g. nets.small:Net. Its code runs on your "
            "machine. Repeat it for more.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    epsilon_max: Annotated[
        float | None,
        typer.Option(
            "--epsilon",
            min=0,
            help="Privacy budget for all updates together. Use it with a --noise of 2 or more.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    is_cluster_trusted: Annotated[
        bool,
        typer.Option(
            "--trust-cluster",
            help="Train for every request from the cluster, without a check on the chain. Use this "
            "only if all its machines are yours.",
            rich_help_panel=_PANEL,
        ),
    ] = False

    def consent(self) -> "Consent":
        """Check the options. Raises Invalid: `clip_malformed`, `submitters_malformed`."""
        from compute.contributor.blur import Blur
        from compute.contributor.consent import Consent

        if not 0 < self.clip < 1e6 or not self.noise < 1e6:
            raise Invalid(
                "clip_malformed", "--clip must be above 0, and --clip and --noise below one million"
            )
        if self.epsilon_max is not None and not self.noise:
            raise Invalid("clip_malformed", "--epsilon needs a --noise above 0")
        submitters = frozenset(checked(parse_owner)(each) for each in self.submitters or ())
        if len(submitters) > SUBMITTERS_MAX:
            raise Invalid("submitters_malformed", f"name at most {SUBMITTERS_MAX} submitters")
        return Consent(
            submitters=submitters,
            is_any_task=self.is_any_task,
            rows_min=self.rows_min,
            steps_min=self.steps_min,
            passes_max=self.passes_max,
            blur=Blur(self.clip, self.noise),
            modules=frozenset(self.modules or ()),
            epsilon_max=self.epsilon_max,
        )

    def source(self, chain_id: Hash, folder: Path) -> "ChainSource | None":
        """The node with which orders are checked. Raises Invalid(`checkpoint_malformed`)."""
        from compute.contributor.orders import ChainSource

        if self.is_cluster_trusted:
            return None
        checkpoint = current().read_trusted()
        return ChainSource(current().rpc, current().token, chain_id, folder, checkpoint)
