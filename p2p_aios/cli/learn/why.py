"""`aios learn why`: what each contributor of a round earned, and why."""

from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from compute.export.descriptions import REASONS, refusal_text
from p2p_aios.cli.learn.rounds import result_text
from p2p_aios.cli.shell.arguments import IdArgument, checked, parse_owner
from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.learning.reasons import BondState
from p2p_aios.system.terminal import join_lines, say
from p2p_aios.units import AIOS, Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.verify.rounds import Verification
    from p2p_aios.ledger.learning.income import RoundIncome, SeatIncome
    from p2p_aios.ledger.learning.queries import RoundView, TaskView

EXIT_DIFFERENT: Final = 1
"""Exit status if the new calculation gives another result."""
IMPACT_ONE: Final = 1 << 32
"""An impact of 1.0: one unit of mean loss."""


def why(
    id: IdArgument,
    worker: Annotated[
        str | None,
        typer.Argument(metavar="WORKER", help="Only this contributor: an address or a key."),
    ] = None,
    number: Annotated[
        int | None,
        typer.Option("--round", min=0, help="Number of the round. Default: the last closed one."),
    ] = None,
    is_recomputed: Annotated[
        bool,
        typer.Option(
            "--recompute", help="Also calculate the round again. Status 1 means that it differs."
        ),
    ] = False,
) -> None:
    """Show what each contributor of a round earned, and why.

    \b
    aios learn why 3f9c... --round 7
    aios learn why 3f9c... --round 7 aios1q2w... --recompute
    """
    from compute.sdk.learning import explain_round

    owner = None if worker is None else checked(parse_owner)(worker)
    task = Hash(id)
    # Both questions start from the same committee: a newer one cannot prove earlier blocks.
    trusted = current().read_trusted()
    told = ask(lambda client: explain_round(client, task, number, worker=owner), checked=trusted)
    found = None
    if is_recomputed:
        from compute.verify.rounds import verify_settled_round

        found = ask(
            lambda client: verify_settled_round(client, task, told.round.round), checked=trusted
        )
    _tell(told.income, told.task, told.round, found)
    if found is not None and found.differences:
        raise typer.Exit(EXIT_DIFFERENT)


def _tell(
    income: "RoundIncome", task: "TaskView", round_: "RoundView", found: "Verification | None"
) -> None:
    has_rows = any(named.rows for named in task.specification.contributors)
    rows = {seat.worker: seat.weight // AIOS for seat in round_.seats if has_rows}
    refusals = {seat.worker: seat.refusal for seat in round_.seats if seat.refusal is not None}
    if current().is_json:
        document: dict[str, Any] = schema.to_json(income)
        document["metrics"] = [schema.to_json(metric) for metric in round_.metrics]
        for entry, seat in zip(document["seats"], income.seats, strict=True):
            refusal = refusals.get(seat.worker)
            entry["rows"] = rows.get(seat.worker)
            entry["refusal"] = None if refusal is None else schema.to_json(refusal)
        if found is not None:
            document |= {
                "verified": not found.differences,
                "replayable": found.result is not None,
                "differences": list(found.differences),
            }
        emit_json(document)
        return
    say(_heading(task, round_))
    say(_formula(income))
    say()
    seats = sorted(income.seats, key=lambda seat: (seat.payment, seat.impact or 0), reverse=True)
    columns = ["contributor", "impact", "debt", "part", "payment", "bond", "reason"]
    table = [list(_row(seat, income.bond)) for seat in seats]
    if has_rows:
        columns.insert(1, "weight")
        for cells, seat in zip(table, seats, strict=True):
            cells.insert(1, f"{rows[seat.worker]:,} rows" if seat.worker in rows else "-")
    print_table(columns, table)
    say()
    codes = dict.fromkeys(seat.reason for seat in seats if seat.reason is not None)
    for code in codes:
        say(f"{code}: {REASONS.get(code, 'See docs/reference/errors.md.')}")
    for seat in seats:
        if seat.worker in refusals:
            say(f"{format_address(seat.worker)} declined: {refusal_text(refusals[seat.worker])}")
    for difference in found.differences if found else ():
        say(f"✗ {difference}", colour="red")
    if found is not None and not found.differences:
        say(f"✓ {found.confirmed}", colour="green")


def _heading(task: "TaskView", round_: "RoundView") -> str:
    texts = [f"round {round_.round}: {round_.phase.name.lower()}"]
    if round_.score is not None:
        texts.append(result_text(round_, task.specification.model))
    if task.best_round == round_.round:
        texts.append("the best round" if task.is_finished else "the best round so far")
    return ", ".join(texts)


def _formula(income: "RoundIncome") -> str:
    budget = format_amount(income.budget)
    if income.reference is None:
        return f"The round has {budget} AIOS. It has no impacts."
    total, reference = impact_text(income.impact_sum), impact_text(income.reference)
    return join_lines(
        f"part = impact / max(sum of positive impacts, reference) - debt = impact / max({total}, "
        f"{reference}) - debt",
        f"payment = part × {budget} AIOS, the budget of the round",
    )


def _row(seat: "SeatIncome", bond: Amount) -> tuple[str, ...]:
    fate = seat.bond.name.lower()
    return (
        format_address(seat.worker),
        "-" if seat.impact is None else impact_text(seat.impact),
        _percent(seat.debt_ppm) if seat.debt_ppm else "-",
        "-" if seat.impact is None else _percent(seat.part_ppm),
        f"{format_amount(seat.payment)} AIOS",
        fate if seat.bond is BondState.NONE else f"{format_amount(bond)} {fate}",
        seat.reason or "not decided yet",
    )


def _percent(ppm: int) -> str:
    return f"{ppm / 10_000:.2f} %"


def impact_text(impact: int) -> str:
    """An impact as a difference of the mean loss of a row."""
    return f"{impact / IMPACT_ONE:.6f}"
