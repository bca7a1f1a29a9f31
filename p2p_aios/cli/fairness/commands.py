"""`aios fairness publish`, `list`, `show` and `audit`.

Numpy and Arrow are imported where they are used, because `aios fairness --help` loads this file.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2p_aios.cli.fairness import showing
from p2p_aios.cli.fairness.options import GroupOptions, PlotOption, RecordArgument, StandardOption
from p2p_aios.cli.learn.options import GoalOption, TaskOptions
from p2p_aios.cli.model.options import BeforeOption
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, deliver
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.errors import Invalid
from p2p_aios.ledger.fairness import queries
from p2p_aios.ledger.fairness.chapter import NAME
from p2p_aios.ledger.fairness.queries import AuditStatus, FairnessVerdict
from p2p_aios.scales import parse_scaled
from p2p_aios.types.fairness import DEVIATION_MAX
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.types.standards import GateLimits

if TYPE_CHECKING:
    from p2p_aios.sdk import Client

EXITS: Final = {AuditStatus.REFUSED: 1, AuditStatus.UNFIT: 1, AuditStatus.EXPIRED: 3}

app = new_group("Hold models to a standard of fairness.")


def _limit(flag: str, text: str) -> Any:
    return typer.Option(flag, metavar="X", help=text, rich_help_panel="Limits of the upper bounds")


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
    is_dry: Annotated[bool, typer.Option("--dry-run", help="Show it, and send nothing.")] = False,
) -> None:
    """Publish a standard: audit rows, groups, ideal decisions and limits.

    Every cell of the table becomes public, and a standard never changes.

    \b
    aios fairness publish audit.csv --name census --label income --group sex --dry-run
    aios fairness publish audit.csv --name census --label income --group sex --parity-gap 0.08
    """
    from compute.sdk.fairness import draft_standard, publish_standard
    from compute.sdk.learning import require_chapter

    if deviation is not None and _parse_limit(deviation, "--f-per-row") is None:
        raise typer.BadParameter("without --f-per-row, a model that selects nobody would pass")
    limits = GateLimits(
        _parse_limit(parity, "--parity-gap", METRIC_ONE),
        _parse_limit(odds, "--odds-gap", METRIC_ONE),
        _parse_limit(errors, "--error-gap"),
        _parse_limit(deviation or "none", "--f-per-row"),
    )
    draft = draft_standard(
        name, file, label, options.groups or (), limits, ideal=options.ideal(),
        positive=options.positive, goal=TaskOptions(goal=goal).wishes().goal,
        group_rows_min=options.group_rows, reading=reading.options(), on_warning=warn,
    )  # fmt: skip
    if is_dry:
        showing.tell_draft(draft)
        return
    key, fee = signing.unlock(), signing.amount

    async def send(client: "Client") -> None:
        if signing.no_wait:
            await require_chapter(client, NAME, 1, "a standard")
            emit_fields({"id": (await deliver(client, key, draft.spec, fee, [draft.rows])).hex()})
            return
        published = await publish_standard(client, key, draft, fee=fee, timeout_s=signing.timeout_s)
        showing.tell_standard(published)

    ask(send)


@app.command("list")
def list_all(before: BeforeOption = None) -> None:
    """List the standards of the chain, the newest first, at most 100 at a time.

    \b
    aios fairness list
    """
    asked = queries.ListStandards(before)
    showing.tell_standards(ask(lambda client: client.read(queries.list_standards, asked)))


@app.command()
def show(number: Annotated[int, typer.Argument(metavar="NUMBER", min=1, max=2**64 - 1)]) -> None:
    """Show a standard: who has published it, its groups and its limits.

    \b
    aios fairness show 1
    """
    asked = queries.GetStandard(number)
    showing.tell_standard(ask(lambda client: client.read(queries.get_standard, asked)))


@app.command()
@spread
def audit(
    model: RecordArgument, standard: StandardOption, signing: Signing, plot: PlotOption = None
) -> None:
    """Have the validators hold a model to a standard. Status 1 means that it does not pass.

    The first audit costs a price, and its verdict stays on the chain. After that, this command only
    shows the verdict, and needs no key.

    \b
    aios fairness audit income --standard 1
    aios fairness audit income@2 --standard 1 --plot audit.png
    """
    from compute.sdk.fairness import audit_model
    from compute.sdk.naming import find_model

    async def run(client: "Client") -> FairnessVerdict:
        record = await find_model(client, model, own_keys(), on_warning=warn)
        return await audit_model(
            client, signing.unlock, record.number, standard,
            fee=signing.amount, timeout_s=signing.timeout_s,
            waits=not signing.no_wait, on_progress=show_step,
        )  # fmt: skip

    with open_steps() as show_step:
        verdict = ask(run)
    if verdict.report is not None:
        showing.draw(plot, verdict.report)
    showing.tell_audit(verdict)
    raise typer.Exit(EXITS.get(verdict.status, 0))


def _parse_limit(text: str, flag: str, most: int = DEVIATION_MAX) -> int | None:
    """Raises Invalid(`number_malformed`)."""
    if text.strip().lower() == "none":
        return None
    limit = parse_scaled(text, METRIC_ONE, flag)
    if not 0 < limit <= most:
        why = f"{flag} must be above 0 and at most {most // METRIC_ONE:,}; 0.1 means 10 points"
        raise Invalid("number_malformed", why)
    return limit
