"""Options of `aios worker join` for what the owner's data may be used for."""

import re
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import SUBMITTERS_MAX
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.contributor.orders import ChainSource
    from compute.privacy.consent import Consent
    from compute.privacy.dp_sgd import DpSgd

_PANEL = "What your data may be used for"
_DEVICE: Final = re.compile(r"[a-z]+(:[0-9]{1,3})?")


class LeastProtection(StrEnum):
    NOISE = "noise"
    NONE = "none"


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
        int | None,
        typer.Option(
            min=1,
            help="Do not train an update in fewer steps. Default: 4, or any without protection.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    passes_max: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Do not use your rows more often for an update. Default: 16, or any without "
            "protection.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    protection: Annotated[
        LeastProtection,
        typer.Option(
            help="The least protection of single rows that you accept: noise, as --clip and "
            "--noise say, or none. With none, public updates may show your rows.",
            rich_help_panel=_PANEL,
        ),
    ] = LeastProtection.NOISE
    clip: Annotated[
        float | None,
        typer.Option(
            help="Largest influence of one row on a step. Default: 4.", rich_help_panel=_PANEL
        ),
    ] = None
    noise: Annotated[
        float | None,
        typer.Option(
            min=0,
            help="Least noise that hides this influence, in units of --clip. Default: 0.25.",
            rich_help_panel=_PANEL,
        ),
    ] = None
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
    functions: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-function",
            metavar="PATH",
            help="Also train with this function, e.g. nets.small:fit. Its code runs on your "
            "machine, and it needs --protection none. Repeat it for more.",
            rich_help_panel=_PANEL,
        ),
    ] = None
    device: Annotated[
        str,
        typer.Option(help="Where PyTorch modules train, e.g. cuda:0.", rich_help_panel=_PANEL),
    ] = "cpu"
    epsilon_max: Annotated[
        float | None,
        typer.Option(
            "--epsilon",
            min=0,
            help="Privacy budget for all updates together, at δ = 1e-6. It does not count what "
            "refusals reveal. Use it with a --noise of 2 or more.",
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
        """Raises Invalid: `clip_malformed`, `submitters_malformed`, `device_malformed`."""
        from compute.privacy.consent import Consent

        dp_sgd = self._dp_sgd()
        if not _DEVICE.fullmatch(self.device):
            raise Invalid("device_malformed", "--device must be a name such as cpu, cuda or cuda:0")
        submitters = frozenset(checked(parse_owner)(each) for each in self.submitters or ())
        if len(submitters) > SUBMITTERS_MAX:
            raise Invalid("submitters_malformed", f"name at most {SUBMITTERS_MAX} submitters")
        return Consent(
            submitters=submitters,
            is_any_task=self.is_any_task,
            rows_min=self.rows_min,
            steps_min=self.steps_min,
            passes_max=self.passes_max,
            dp_sgd=dp_sgd,
            modules=frozenset((*(self.modules or ()), *(self.functions or ()))),
            epsilon_max=self.epsilon_max,
            device=self.device,
        )

    def _dp_sgd(self) -> "DpSgd | None":
        from compute.privacy.dp_sgd import DpSgd

        if self.protection is LeastProtection.NONE:
            if (self.clip, self.noise, self.epsilon_max) != (None, None, None):
                raise Invalid(
                    "clip_malformed", "--protection none contradicts --clip, --noise and --epsilon"
                )
            return None
        if self.functions:
            raise Invalid(
                "clip_malformed",
                "a training function cannot clip single rows: --allow-function needs "
                "--protection none",
            )
        usual = DpSgd()
        clip = usual.clip if self.clip is None else self.clip
        noise = usual.noise if self.noise is None else self.noise
        if not 0 < clip < 1e6 or not noise < 1e6:
            raise Invalid(
                "clip_malformed", "--clip must be above 0, and --clip and --noise below one million"
            )
        if self.epsilon_max is not None and not noise:
            raise Invalid("clip_malformed", "--epsilon needs a --noise above 0")
        return DpSgd(clip, noise)

    def source(self, chain_id: Hash, folder: Path) -> "ChainSource | None":
        """The node with which orders are checked. Raises Invalid(`checkpoint_malformed`)."""
        from compute.contributor.orders import ChainSource

        if self.is_cluster_trusted:
            return None
        checkpoint = current().read_trusted()
        return ChainSource(current().rpc, current().token, chain_id, folder, checkpoint)
