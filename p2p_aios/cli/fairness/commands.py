"""`aios fairness publish`, `list`, `show` and `audit`.

Numpy and Arrow are imported where they are used, because `aios fairness --help` loads this file.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.fairness import showing
from p2p_aios.cli.fairness.options import (
    GroupOptions,
    PlotOption,
    RecordArgument,
    StandardOption,
    find_number,
    parse_limit,
)
from p2p_aios.cli.learn.options import GoalOption, parse_wishes
from p2p_aios.cli.model.options import BeforeOption
from p2p_aios.cli.shell.arguments import is_confirmed
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, deliver
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import (
    AuditStatus,
    FairnessVerdict,
    GetStandard,
    ListStandards,
    get_standard,
    list_standards,
)
from p2p_aios.types.standards import GateLimits
from p2p_aios.units import format_amount

if TYPE_CHECKING:
    from p2p_aios.sdk import Client

EXITS: Final = {AuditStatus.REFUSED: 1, AuditStatus.UNFIT: 1, AuditStatus.EXPIRED: 3}

DryOption = Annotated[bool, typer.Option("--dry-run", help="Show it, and send nothing.")]

app = new_group("Hold models to a standard of fairness.")


def _limit(flag: str, text: str) -> Any:
    return typer.Option(flag, metavar="X", help=text, rich_help_panel="Limits of the upper bounds")


def _columns(flag: str, verb: str) -> Any:
    return typer.Option(flag, metavar="COLUMN", help=f"{verb} this column. Repeat it.")


@app.command()
@spread
def publish(
    file: Annotated[Path, typer.Argument(metavar="TABLE", help="The audit rows.")],
    name: Annotated[str, typer.Option(help="Name of the standard.")],
    label: Annotated[
        str, typer.Option(metavar="COLUMN", help="The ideal decisions. No model gets this column.")
    ],
    options: GroupOptions,
    reading: TableReading,
    signing: Signing,
    parity: Annotated[str, _limit("--parity-gap", "Of demographic parity, or none.")] = "0.1",
    odds: Annotated[str, _limit("--odds-gap", "Of equalized odds.")] = "none",
    errors: Annotated[str, _limit("--error-gap", "Of the errors of two groups.")] = "none",
    deviation: Annotated[
        str | None, _limit("--f-per-row", "Of eq. (9). Default: as the best constant decision.")
    ] = None,
    goal: GoalOption = None,
    left_out: Annotated[list[str] | None, _columns("--leave-out", "Do not publish")] = None,
    is_dry: DryOption = False,
    kept: Annotated[list[str] | None, _columns("--keep", "Even as an identifier, publish")] = None,
    yes: Annotated[bool, typer.Option("--yes", help="Publish the rows without asking.")] = False,
) -> None:
    """Publish a standard: audit rows, groups, ideal decisions and limits.

    Identifiers are left out. Every other cell becomes public, and a standard never changes.

    \b
    aios fairness publish audit.csv --name census --label income --group sex --dry-run
    aios fairness publish audit.csv --name census --label income --group sex --parity-gap 0.08
    """
    from compute.sdk.fairness import draft_standard, publish_standard
    from p2p_aios.sdk.chapters import require_newest

    if deviation is not None and parse_limit(deviation, "--f-per-row") is None:
        raise typer.BadParameter("without --f-per-row, a model that selects nobody would pass")
    limits = GateLimits(
        parse_limit(parity, "--parity-gap"),
        parse_limit(odds, "--odds-gap"),
        parse_limit(errors, "--error-gap"),
        parse_limit(deviation or "none", "--f-per-row"),
    )
    draft = draft_standard(
        name, file, label, options.groups or (), limits, ideal=options.ideal(),
        positive=options.positive, goal=parse_wishes(goal=goal).goal,
        left_out=left_out or (), group_rows_min=options.group_rows, reading=reading.options(),
        on_warning=warn, kept=kept or (),
    )  # fmt: skip
    if is_dry:
        showing.tell_draft(draft)
        return
    if not yes and not is_confirmed():
        raise Invalid("standard_unconfirmed", "nothing was sent; --yes agrees to this")
    key, fee = signing.unlock(), signing.amount

    async def send(client: "Client") -> None:
        if signing.no_wait:
            await require_newest(client, "a standard", "fairness")
            emit_fields({"id": (await deliver(client, key, draft.spec, fee, [draft.rows])).hex()})
            return
        published = await publish_standard(client, key, draft, fee=fee, timeout_s=signing.timeout_s)
        showing.tell_standard(published)

    ask(send)


@app.command("list")
def list_all(
    model: Annotated[
        str | None,
        typer.Option("--model", metavar="MODEL", help="Also show the verdicts of this model."),
    ] = None,
    before: BeforeOption = None,
) -> None:
    """List the standards of the chain, the newest first, at most 100 at a time.

    \b
    aios fairness list
    aios fairness list --model income
    """
    standards = ask(lambda client: client.read(list_standards, ListStandards(before)))

    async def read_statuses(client: "Client", model: str) -> dict[int, str]:
        from compute.sdk.fairness import find_verdict

        number = await find_number(client, model)
        verdicts = [await find_verdict(client, number, standard.number) for standard in standards]
        return {verdict.standard: verdict.status.name.lower() for verdict in verdicts if verdict}

    statuses = None if model is None else ask(lambda client: read_statuses(client, model))
    showing.tell_standards(standards, statuses)


@app.command()
def show(number: Annotated[int, typer.Argument(metavar="NUMBER", min=1, max=2**64 - 1)]) -> None:
    """Show a standard: who has published it, its groups and its limits.

    \b
    aios fairness show 1
    """
    asked = GetStandard(number)
    showing.tell_standard(ask(lambda client: client.read(get_standard, asked)))


@app.command()
@spread
def audit(
    model: RecordArgument,
    standard: StandardOption,
    signing: Signing,
    plot: PlotOption = None,
    is_dry: DryOption = False,
) -> None:
    """Have the validators hold a model to a standard. Status 1 means that it does not pass.

    The first audit costs a price, and its verdict stays on the chain. After that, this command only
    shows the verdict, and needs no key. With --dry-run, your machine calculates it, for nothing.

    \b
    aios fairness audit income --standard 1
    aios fairness audit income@2 --standard 1 --plot audit.png
    """
    from compute.sdk.fairness import audit_model, preview_audit

    number = ask(lambda client: find_number(client, model))
    subject = f"model {number} under standard {standard}"
    if is_dry:
        preview = ask(lambda client: preview_audit(client, number, standard))
        showing.tell_audit(preview, subject, plot)
        warn(f"nothing was sent. The audit would cost {format_amount(preview.price)} AIOS")
        raise typer.Exit(bool(preview.objections) * EXITS[AuditStatus.REFUSED])

    async def run(client: "Client") -> FairnessVerdict:
        return await audit_model(
            client, signing.unlock, number, standard, fee=signing.amount,
            timeout_s=signing.timeout_s, waits=not signing.no_wait, on_progress=show_step,
            on_warning=warn,
        )  # fmt: skip

    with open_steps() as show_step:
        verdict = ask(run)
    showing.tell_audit(verdict, subject, plot)
    raise typer.Exit(EXITS.get(verdict.status, 0))
