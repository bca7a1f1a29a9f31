"""`aios learn rounds`, `follow`, `plot` and `why`: the rounds of a task, and who earned what."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from compute.export.descriptions import (
    REASONS,
    ending_text,
    figure_text,
    mean_loss,
    metrics_text,
    refusal_text,
)
from compute.fairness.words import describe_gaps, report_round
from p2p_aios.cli.learn.sites import ask_private, describe_sites, site_name
from p2p_aios.cli.shell.arguments import IdArgument, checked, parse_owner
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table, score_text
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.cli.shell.verdicts import tell_verdict
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.api import (
    WAIT_BLOCKS_MAX,
    BondState,
    RoundPhase,
    Rounds,
    RoundView,
    TaskSites,
    TaskView,
    seats_needed,
)
from p2p_aios.scales import PARAMETER_ONE, format_scaled
from p2p_aios.system.terminal import join_lines, say, warn
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.membership import MemberRole
from p2p_aios.types.model import Objective
from p2p_aios.units import AIOS, Address, Amount, Hash, format_amount

if TYPE_CHECKING:
    from compute.export.descriptions import Described
    from compute.sdk.learning import RoundExplanation
    from p2p_aios.ledger.api import RoundIncome, SeatIncome
    from p2p_aios.sdk.client import Client

NAMED_MAX: Final = 5
"""Contributors that are named on a line."""
IMPACT_ONE: Final = 1 << 32
"""An impact of 1.0: one unit of mean loss."""
_SUMS_VALUED: Final = (
    "The updates are masked: a reason is that of the sum of a group. Its members share the impact "
    "by their weights. Harm makes no debt."
)


def rounds(
    id: IdArgument,
    first: Annotated[int, typer.Option(min=0, help="First round to show.")] = 0,
) -> None:
    """List the rounds of a task, at most 100 at a time.

    \b
    aios learn rounds 3f9c... --json
    """
    from compute.sdk.following import find_described

    views = ask(lambda client: client.rounds(Hash(id), first))
    if current().is_json:
        emit(views, Rounds)
        return
    task = ask(lambda client: client.task(Hash(id)))
    columns: tuple[str, ...] = ("round", "phase", "score", "loss of a row", "paid", "aggregate")
    model = ask(lambda client: find_described(client, task.specification))
    table = [_round_row(view, task.specification, model) for view in views]
    if task.specification.masking is not None:
        columns += ("sums",)
        table = [(*row, _sums_text(view)) for row, view in zip(table, views, strict=True)]
    print_table(columns, table)
    for view in views:
        for line in _refusal_lines(view):
            say(f"round {view.round}: {line}")
    if task.best_round is not None:
        say(f"best is round {task.best_round}")


def follow(id: IdArgument) -> None:
    """Print all rounds of a task, also the next ones, until it is finished.

    Then it says who is in the model, and how good it is. Status 1 means that there is no model.

    \b
    aios learn follow 3f9c...
    """
    with ends_with_reader():
        ask(lambda client: tell_rounds(client, Hash(id)))


def plot(
    id: IdArgument,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="File to write: .png, .svg or .pdf.")
    ] = Path("curve.png"),
) -> None:
    """Draw accuracy or RMSE, loss and payments by round, and mark refused updates.

    \b
    aios learn plot 3f9c... -o curve.png
    aios learn plot 3f9c... -o curve.svg
    """
    from compute.sdk.learning import list_rounds, plot_task

    async def read(client: "Client") -> tuple[TaskView, list[RoundView]]:
        return await client.task(Hash(id)), await list_rounds(client, Hash(id))

    file_format = picture_format(out)
    task, closed = ask(read)
    write_file(out, plot_task(task, closed, file_format))
    emit_fields({"file": str(out), "rounds": len(closed)})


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

    owner = None if worker is None else checked(parse_owner)(worker, MemberRole.SITE)
    task = Hash(id)
    # Both questions start from the same committee: a newer one cannot prove earlier blocks.
    trusted = current().read_trusted()
    told = ask(lambda client: explain_round(client, task, number, worker=owner), checked=trusted)
    found = None
    if is_recomputed:
        from compute.verify.api import verify_settled_round

        found = ask(
            lambda client: verify_settled_round(client, task, told.round.round), checked=trusted
        )
    if not current().is_json:
        _tell_incomes(told)
    if found is not None:
        verdict = {"verified": not found.differences, "replayable": found.result is not None}
        result = _explanation_json(told) | verdict | {"differences": list(found.differences)}
        tell_verdict(result, found.confirmed, found.differences)
    elif current().is_json:
        emit_json(_explanation_json(told))


async def tell_rounds(client: "Client", id: Hash) -> TaskView:
    """Print all rounds of a task when they are closed. Returns the task when it has ended.

    Raises Invalid(`model_untrained`) if it ends without a model.
    """
    from compute.sdk.following import find_described
    from compute.sdk.learning import follow_task

    spec, told = (await client.task(id)).specification, []
    model, shows_pay = await find_described(client, spec), not await ask_private(client)
    shown: list[str] = []

    def tell(round: RoundView) -> None:
        _tell_round(round, spec, model, shows_pay)
        told.append(round.round)

    def tell_sites(sites: TaskSites) -> None:
        for line in (lines := list(describe_sites(sites))):
            if line not in shown:
                warn(line)
        shown[:] = lines

    task = await follow_task(client, id, tell, on_wait=_tell_wait, on_sites=tell_sites)
    if task.score is not None:
        await _tell_review(client, id, shows_pay)
    if not current().is_json:
        _tell_end(task, len(told), model)
    if task.score is None:
        raise Invalid("model_untrained", "no round of this task is settled, so it has no model")
    return task


def _tell_wait(task: TaskView) -> None:
    warn(
        f"round {task.round} waits for contributors that can take part: it needs at least "
        f"{seats_needed(task.specification)}. Without them, the task ends after about "
        f"{WAIT_BLOCKS_MAX} blocks; see also `aios learn cancel`"
    )


async def _tell_review(client: "Client", id: Hash, shows_pay: bool) -> None:
    """With --json, each line of the output is a round. So only the warnings are told, aside."""
    from compute.export.chain_api import describe_outcome
    from compute.sdk.models import prove_model

    try:
        review = await (await prove_model(client, id)).review(client)
    except AiosError as fault:
        warn(f"the model cannot be reviewed: {fault.message}")
        return
    if not current().is_json:
        say(*map(named, describe_outcome(review, shows_pay=shows_pay)))
    for text in review.warnings():
        warn(f"warning: {named(text)}")


def _result_text(round: RoundView, spec: SubmitTask, model: "Described") -> str:
    """The score and the metrics of a round."""
    if round.score is None:
        return "-"
    report = report_round(spec, round.tallies)
    gaps = "" if report is None else f", {describe_gaps(report)}"
    if spec.model.objective is Objective.REGRESSION:
        return (metrics_text(round.metrics) or f"scored on {round.score.rows} rows") + gaps
    others = metrics_text(tuple(m for m in round.metrics if m.name != "accuracy"), model)
    if any(metric.name == "decided_accuracy" for metric in round.metrics):
        return others + gaps  # The score counts the likeliest class, not the threshold's.
    return score_text(round.score) + (f", {others}" if others else "") + gaps


def _phase_text(round: RoundView) -> str:
    """A masked round that is not settled also has its step."""
    phase = round.phase.name.lower()
    if round.step is None or round.phase is RoundPhase.SETTLED:
        return phase
    return f"{phase} at the step {round.step.name.lower()}"


def _sums_text(round: RoundView) -> str:
    """Of how many groups the sum was seen, such as `2 of 3`."""
    masks = [seat.mask for seat in round.seats if seat.mask is not None]
    seen = {mask.group for mask in masks if mask.seed is not None}
    return f"{len(seen)} of {len({mask.group for mask in masks})}"


def _refusal_lines(round: RoundView) -> Iterator[str]:
    for seat in round.seats:
        if seat.refusal is not None:
            yield f"{site_name(seat.worker)} declined: {refusal_text(seat.refusal)}"


def some_of(entries: list[str]) -> str:
    rest = len(entries) - NAMED_MAX
    return ", ".join(entries[:NAMED_MAX]) + (f" and {rest} others" if rest > 0 else "")


def _round_row(round: RoundView, spec: SubmitTask, model: "Described") -> tuple[str, ...]:
    score, paid = round.score, Amount(sum(seat.paid for seat in round.seats))
    return (
        str(round.round),
        _phase_text(round),
        _result_text(round, spec, model),
        "-" if score is None else format_scaled(score.loss // max(1, score.rows), PARAMETER_ONE),
        f"{format_amount(paid)} AIOS",
        "-" if round.aggregate is None else format_cid(round.aggregate),
    )


def _tell_round(round: RoundView, spec: SubmitTask, model: "Described", shows_pay: bool) -> None:
    if current().is_json:
        emit(round)
        return
    if round.score is None or round.phase is RoundPhase.VOIDED:
        result = f"no new model: {round.code}"
    else:
        result = _result_text(round, spec, model)
        if all(metric.name != "loss" for metric in round.metrics):
            result += f", loss {figure_text('loss', mean_loss(round.score))}"
    if round.step is not None:
        result += f", {_sums_text(round)} masked sums seen"
    if spec.masking is not None and round.phase is RoundPhase.VOIDED:
        result += f" ({spec.masking.threshold} of a group must stay)"
        result += "; what is not paid comes back" if shows_pay else ""
    paid = [seat.paid for seat in round.seats if seat.paid]
    if paid and shows_pay:
        total = format_amount(Amount(sum(paid)))
        result += f", {total} AIOS for {len(paid)} of {len(round.seats)} contributors"
    below = (" " * 10 + line for line in (*_incomes(round, shows_pay), *_refusal_lines(round)))
    say(f"{round.closed:>8}  round {round.round}: {result}", *below)


def _incomes(round: RoundView, shows_pay: bool) -> list[str]:
    """A line for each reason, with the contributors and their payments."""
    groups: dict[str, list[str]] = {}
    for seat in sorted(round.seats, key=lambda seat: -seat.paid):
        if seat.refusal is None:
            paid = f" {seat.paid / AIOS:,.2f}" if seat.paid and shows_pay else ""
            groups.setdefault(seat.reason or "", []).append(site_name(seat.worker) + paid)
    return [f"{code}: {some_of(entries)}" for code, entries in groups.items()]


def _tell_end(task: TaskView, told: int, model: "Described") -> None:
    asked = task.specification.rounds
    early = "" if told == asked else f" after {told} of {asked} rounds"
    early += f" ({ending_text(task)})" if task.ending else ""
    if task.score is None:
        # Its model is still the base model.
        say(f"finished{early}: no round was settled, so there is no trained model")
        return
    if task.best_metrics:
        say(f"best is round {task.best_round}: {metrics_text(task.best_metrics, model)}")
    say(f"finished{early}; `aios model export {task.id.hex()} -o FOLDER` saves the model")


def _named_rows(told: "RoundExplanation") -> dict[Address, int] | None:
    """The rows that weigh each update. None if the task names no numbers of rows."""
    if not any(site.rows for site in told.task.specification.contributors):
        return None
    return {seat.worker: seat.weight // AIOS for seat in told.round.seats}


def _groups(round: RoundView) -> dict[Address, int]:
    """Empty unless the round is masked."""
    return {seat.worker: seat.mask.group for seat in round.seats if seat.mask is not None}


def _explanation_json(told: "RoundExplanation") -> dict[str, Any]:
    rows, refusals = _named_rows(told) or {}, {s.worker: s.refusal for s in told.round.seats}
    document: dict[str, Any] = schema.to_json(told.income)
    document["metrics"] = [schema.to_json(metric) for metric in told.round.metrics]
    document["step"] = told.round.step and told.round.step.name.lower()
    groups = _groups(told.round)
    for entry, seat in zip(document["seats"], told.income.seats, strict=True):
        entry["group"] = groups.get(seat.worker)
        refusal = refusals.get(seat.worker)
        entry |= {"rows": rows.get(seat.worker), "refusal": refusal and schema.to_json(refusal)}
    return document


def _tell_incomes(told: "RoundExplanation") -> None:
    from compute.sdk.following import explain_no_change, find_described

    model = ask(lambda client: find_described(client, told.task.specification))
    income, rows = told.income, _named_rows(told)
    refusals = {seat.worker: seat.refusal for seat in told.round.seats if seat.refusal is not None}
    say(_heading(told.task, told.round, model))
    say(_formula(income))
    if groups := _groups(told.round):
        say(_SUMS_VALUED)
    say()
    seats = sorted(income.seats, key=lambda seat: (seat.payment, seat.impact or 0), reverse=True)
    columns = ["contributor", "impact", "debt", "part", "payment", "bond", "reason"]
    table = [list(_income_row(seat, income.bond)) for seat in seats]
    if rows is not None:
        columns.insert(1, "weight")
        for cells, seat in zip(table, seats, strict=True):
            cells.insert(1, f"{rows[seat.worker]:,} rows" if seat.worker in rows else "-")
    if groups:
        columns.insert(1, "group")
        for cells, seat in zip(table, seats, strict=True):
            cells.insert(1, str(groups.get(seat.worker, "-")))
    print_table(columns, table)
    say()
    codes = dict.fromkeys(seat.reason for seat in seats if seat.reason is not None)
    for code in codes:
        say(f"{code}: {REASONS.get(code, 'See docs/reference/errors.md.')}")
    for seat in seats:
        name = named(format_address(seat.worker))
        if seat.worker in refusals:
            say(f"{name} declined: {refusal_text(refusals[seat.worker])}")
        elif seat.reason == "no_change":
            why = partial(explain_no_change, task=told.task, round_=told.round, worker=seat.worker)
            say(f"{name}: {ask(why)}")


def _heading(task: TaskView, round_: RoundView, model: "Described") -> str:
    texts = [f"round {round_.round}: {_phase_text(round_)}"]
    if round_.score is not None:
        texts.append(_result_text(round_, task.specification, model))
    if task.best_round == round_.round:
        texts.append("the best round" if task.is_finished else "the best round so far")
    return ", ".join(texts)


def _formula(income: "RoundIncome") -> str:
    budget = format_amount(income.budget)
    if income.reference is None:
        return f"The round has {budget} AIOS. It has no impacts."
    total, reference = _impact_text(income.impact_sum), _impact_text(income.reference)
    return join_lines(
        f"part = impact / max(sum of positive impacts, reference) - debt = impact / max({total}, "
        f"{reference}) - debt",
        f"payment = part × {budget} AIOS, the budget of the round",
    )


def _income_row(seat: "SeatIncome", bond: Amount) -> tuple[str, ...]:
    fate = seat.bond.name.lower()
    return (
        format_address(seat.worker),
        "-" if seat.impact is None else _impact_text(seat.impact),
        _percent(seat.debt_ppm) if seat.debt_ppm else "-",
        "-" if seat.impact is None else _percent(seat.part_ppm),
        f"{format_amount(seat.payment)} AIOS",
        fate if seat.bond is BondState.NONE else f"{format_amount(bond)} {fate}",
        seat.reason or "not decided yet",
    )


def _percent(ppm: int) -> str:
    return f"{ppm / 10_000:.2f} %"


def _impact_text(impact: int) -> str:
    """An impact as a difference of the mean loss of a row."""
    return f"{impact / IMPACT_ONE:.6f}"
