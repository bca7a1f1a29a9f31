"""The options of `aios job run` that say who reads the rows, and how its disputes are told."""

from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

import typer

from p2p_aios.cli.shell.arguments import checked
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.units import Address

if TYPE_CHECKING:
    from compute.sdk.buying.confidential.terms import PartDispute, Secrecy


@dataclass(frozen=True, slots=True)
class ConfidentialFlags:
    HEADING: ClassVar[str] = "Who can read the rows"

    is_confidential: Annotated[
        bool,
        typer.Option("--confidential", help="The default: encrypt each part for its worker."),
    ] = False
    is_public: Annotated[
        bool,
        typer.Option("--public", help="Let everybody read rows, results and model."),
    ] = False
    workers: Annotated[
        list[str] | None,
        typer.Option(
            "--worker", metavar="ADDRESS", help="Use only this one. Repeatable. Default: anybody."
        ),
    ] = None
    check: Annotated[
        str | None,
        typer.Option(
            metavar="SHARE", help="Share of the job to repeat here. Default: 1/64; train: 1/8."
        ),
    ] = None
    twice: Annotated[
        bool, typer.Option("--twice", help="Pay a second worker, and compare. train always does.")
    ] = False
    no_dispute: Annotated[
        bool, typer.Option("--no-dispute", help="Show validators no row, even a wrong one.")
    ] = False

    def terms(self) -> "Secrecy":
        """Read the options, and refuse those that do not fit together. None if none is given."""
        from compute.sdk.buying.confidential.terms import Confidentiality

        flags = {
            "--confidential": self.is_confidential,
            "--worker": bool(self.workers),
            "--check": self.check is not None,
            "--twice": self.twice,
            "--no-dispute": self.no_dispute,
        }
        given = [flag for flag, is_given in flags.items() if is_given]
        if not given:
            return False if self.is_public else None
        if self.is_public:
            raise typer.BadParameter(f"{given[0]} does not fit --public")
        workers = tuple(map(_parse_worker, self.workers or ()))
        share = None if self.check is None else _parse_share(self.check)
        return checked(Confidentiality)(workers, share, self.twice, not self.no_dispute)


def dispute_fields(dispute: "PartDispute") -> dict[str, Any]:
    """Give a dispute's fields for JSON."""
    return asdict(dispute) | {"job": dispute.job.hex(), "worker": format_address(dispute.worker)}


def describe_dispute(dispute: "PartDispute") -> str:
    return f"part {dispute.part} ({dispute.outcome}; rows shown: {dispute.shown_rows})"


def _parse_worker(text: str) -> Address:
    """No name of a member: for that, the node would choose who reads the rows."""
    try:
        return parse_address(text)
    except Invalid as fault:
        raise typer.BadParameter(f"--worker takes an address: {fault.message}") from fault


def _parse_share(text: str) -> float:
    above, slash, below = text.partition("/")
    try:
        return float(above) / float(below if slash else 1)
    except ValueError, ZeroDivisionError:
        raise typer.BadParameter("--check must be a share such as 0.1 or 1/10") from None
