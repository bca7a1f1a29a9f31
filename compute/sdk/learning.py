"""Learning tasks: plan one, see what it costs, submit it, follow it, and ask who earned what.

A table is a path, or what `TrainedModel.predict` takes. Numpy and Arrow are imported where they are
used, so that following a task does not wait for them.
"""

import os
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import trio

from compute.planning.api import (
    OnWarning,
    TaskPlan,
    TaskRequest,
    TaskWishes,
    format_task,
    log,
    make_task,
    refuse_overwriting,
    refuse_replacing,
    wrong_wish,
)
from compute.planning.taskfile import (
    ParentModel as ParentModel,
)
from compute.planning.taskfile import (
    TaskDraft,
)
from compute.planning.taskfile import (
    read_task as read_task,
)
from compute.planning.taskfile import (
    with_request as with_request,
)
from compute.sdk.following import CLOSED, closed_rounds, list_rounds
from compute.sdk.sites import check_task_offered
from p2p_aios.codec.cid import matches
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.queries import WorkerView
from p2p_aios.ledger.learning.approvals import TaskSites
from p2p_aios.ledger.learning.bases import list_bases
from p2p_aios.ledger.learning.budgets import BudgetRecord, GetBudget, get_budget
from p2p_aios.ledger.learning.income import RoundIncome, income_of_round, unseated
from p2p_aios.ledger.learning.pricing import round_price, task_escrow
from p2p_aios.ledger.learning.queries import GetRowOffer, RoundView, TaskView, get_row_offer
from p2p_aios.ledger.learning.seating import check_contributors, obstacle_of
from p2p_aios.ledger.query import NoParameters
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import describe_outdated, require_chapter, require_newest
from p2p_aios.sdk.contracts import name_policies
from p2p_aios.sdk.inputs import count_test_rows
from p2p_aios.system.files import open_result
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.learning import CancelTask, SubmitTask, TaskId, check_protection_chosen
from p2p_aios.types.learning_events import TaskFinished
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, Objective, model_documents, pretrained_of
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.types.privacy import add_costs, cost_of
from p2p_aios.types.protection import Protection
from p2p_aios.types.views import TransactionStatus
from p2p_aios.units import Address, Amount

if TYPE_CHECKING:
    from compute.planning.steps import DividedRows
    from compute.sdk.naming import OwnKeys
    from p2p_aios.tables.reader import LoadedTable

__all__ = [
    "TaskDraft", "TaskWishes", "cancel_task", "draft_task", "explain_round", "follow_task",
    "list_rounds", "load_task", "plot_task", "preview_task", "submit_task", "write_task",
]  # fmt: skip

BUDGETS_MAX: Final = 64
FEATURES_FILE: Final = "features.json"
HELD_FILE: Final = "test-rows.parquet"
NO_WISHES: Final = TaskWishes()
_PROTECTIONS: Final = (
    "is not chosen, and updates can reveal the rows behind them: give --epsilon for a guarantee, "
    "--masked with each --contributor to publish only their sums, or else --protection default or "
    "--protection none"
)
_UNPROTECTED: Final = (
    "is not chosen, and a recommendation has no differential privacy: give --masked with each "
    "--contributor to publish only the sums of its updates, or else --protection none"
)


@dataclass(frozen=True, slots=True)
class TaskFiles:
    paths: tuple[Path, ...]
    """All files that were written. The task file is the last."""
    choices: tuple[str, ...]
    """Lines for people about what was chosen."""


@dataclass(frozen=True, slots=True)
class TaskPreview:
    """What a task would cost, and who could take part now."""

    locked: Amount
    """The budget, and the prices of all rounds. The rest comes back at the end."""
    validators_price: Amount
    """For one round."""
    examiners_price: Amount
    """For one round."""
    willing: tuple[Address, ...]
    obstacles: Mapping[Address, str]
    """Why the others cannot, or not in all rounds: a code of `obstacle_of`, `examiner`,
    `unknown_worker` or `privacy_budget_spent`."""
    workers: Mapping[Address, WorkerView]
    accepting: Fraction = Fraction(1)
    """The share of the validators' weight that accepts its pretrained model, if it has one."""
    budget_rounds: Mapping[Address, int] = field(default_factory=dict)
    """For each worker with `privacy_budget_spent`: in how many rounds it can still take part."""


@dataclass(frozen=True, slots=True)
class RoundExplanation:
    task: TaskView
    round: RoundView
    income: RoundIncome
    """For each seat its impact, its payment and the reason."""


def draft_task(
    sample: Any,
    label: str,
    wishes: TaskWishes = NO_WISHES,
    *,
    test: Any,
    rows: int | None = None,
    contributors: Sequence[Address] = (),
    reading: TableOptions = DEFAULT_OPTIONS,
    on_warning: OnWarning = log.warning,
    purpose: str = "",
    table: str = "",
) -> TaskDraft:
    """Plan a task that learns the column `label`. Raises Invalid as `plan_request`.

    sample: rows like those of the contributors. They are only counted, and compared with `test`.
    wishes: must choose `epsilon`, `masked` or `protection`. test: the rows that become public, and
    that decide the features. rows: about how many a contributor has; by default as the sample, to
    two digits. contributors: the only ones that take part. purpose: for the people who approve the
    task. table: which one of each site's tables.
    """
    request = TaskRequest((sample,), label, wishes, test, reading=reading, rows=rows)
    plan, task, _ = _plan(request, contributors, on_warning)
    return TaskDraft(
        with_request(task, purpose, table), plan.uploads, plan.choices, plan.content.doubts
    )


def write_task(
    file: str | os.PathLike[str],
    sample: Any,
    label: str,
    wishes: TaskWishes = NO_WISHES,
    *,
    test: Any = None,
    rows: int | None = None,
    contributors: Sequence[Address] = (),
    reading: TableOptions = DEFAULT_OPTIONS,
    may_replace: bool = False,
    on_warning: OnWarning = log.warning,
    purpose: str = "",
    table: str = "",
) -> TaskFiles:
    """As `draft_task`, but write a task file, with its features beside it.

    A `test` that is no file is written there, too. No file is written if one is refused:
    Invalid(`file_exists`), Invalid(`output_is_input`).
    """
    from compute.features.api import format_features

    file = Path(file)
    if file.name in ("", FEATURES_FILE, HELD_FILE):
        raise Invalid("output_is_input", "--out is the name of the task file, such as task.toml")
    on_warning("the test rows and the features become public when you submit this task")
    request = TaskRequest((sample,), label, wishes, test, reading=reading, rows=rows)
    planned, task, divided = _plan(request, contributors, on_warning)
    task = with_request(task, purpose, table)
    source = HELD_FILE, DEFAULT_OPTIONS
    files = {file.with_name(FEATURES_FILE): format_features(planned.features)}
    if isinstance(test, str | os.PathLike):
        source = os.path.relpath(Path(test).resolve(), file.parent.resolve()), reading
    else:
        files[file.with_name(HELD_FILE)] = _pack(divided.test)
    files[file] = format_task(planned, task, wishes, FEATURES_FILE, *source).encode()
    inputs = [Path(given) for given in (sample, test) if isinstance(given, str | os.PathLike)]
    for path, content in files.items():
        refuse_overwriting(path, *inputs)
        if not may_replace:
            refuse_replacing(path, content)
    for path, content in files.items():
        with open_result(path) as stream:
            stream.write(content)
    return TaskFiles(tuple(files), planned.choices)


async def load_task(
    client: Client,
    file: str | os.PathLike[str],
    owner: Address | None = None,
    *,
    on_warning: OnWarning = log.warning,
) -> TaskDraft:
    """Read a task file, in a worker thread. It imports the PyTorch module that the file names.

    The node is asked only for `start_from`, where the names of `owner` go first. Raises as
    `read_task` and `find_model`.
    """

    def find(name: str) -> ParentModel:
        return trio.from_thread.run(find_parent, client, name, owner, on_warning)

    return await trio.to_thread.run_sync(read_task, Path(file), find, on_warning)


async def preview_task(client: Client, submitter: Address, draft: TaskDraft) -> TaskPreview:
    """Nothing is sent. Raises as `check_draft`."""
    task, params = (await check_draft(client, submitter, draft)).task, await client.params()
    offers = [await client.read(get_row_offer, GetRowOffer(id)) for id in task.examiners]
    for_rows = Amount(sum(offer.terms.price for offer in offers))
    examiners = {offer.owner for offer in offers}
    workers = {worker.address: worker for worker in await client.workers()}
    codes = {
        address: "examiner" if address in examiners else obstacle_of(worker, submitter, task)
        for address, worker in workers.items()
    }
    budget_rounds = {}
    # Each is a request, so a large network is not asked in full.
    for address in [address for address, code in codes.items() if code is None][:BUDGETS_MAX]:
        if task.protection is not None and task.protection.noise:
            rounds = _count_affordable(await find_budget(client, address), task, task.protection)
            if rounds < task.rounds:
                codes[address], budget_rounds[address] = "privacy_budget_spent", rounds
    for named in task.contributors:
        codes.setdefault(named.address, "unknown_worker")
    return TaskPreview(
        locked=Amount(task_escrow(params, task) + task.rounds * for_rows),
        validators_price=round_price(params, task),
        examiners_price=for_rows,
        willing=tuple(address for address, code in codes.items() if code is None),
        obstacles={address: code for address, code in codes.items() if code is not None},
        workers=workers,
        accepting=await share_accepting(client, task),
        budget_rounds=budget_rounds,
    )


def _count_affordable(budget: BudgetRecord, task: SubmitTask, protection: Protection) -> int:
    def is_beyond(rounds: int) -> bool:
        spent = add_costs(budget.spent, cost_of(protection, rounds * task.plan.epochs))
        return budget.limit is not None and not budget.limit.allows(spent)

    return bisect_left(range(1, task.rounds + 1), True, key=is_beyond)


async def find_budget(client: Client, worker: Address) -> BudgetRecord:
    """What the chain has recorded. Nothing is spent if it has no record."""
    try:
        return await client.read(get_budget, GetBudget(worker))
    except Invalid as fault:
        if not fault.has(Trait.ABSENT):
            raise
        return BudgetRecord(0, None)


async def submit_task(
    client: Client,
    key: KeyPair,
    draft: TaskDraft,
    *,
    fee: Amount | None = None,
    timeout_s: float = 30,
) -> TaskId:
    """Publish the base model, the test rows and the features, and wait until the task is final.

    Raises as `prepare_task` and `Client.send_and_wait`.
    """
    draft = await prepare_task(client, key.address, draft)
    await client.blobs.put_missing(draft.uploads)
    return (await client.send_and_wait(key, draft.task, fee=fee, timeout_s=timeout_s)).id


async def prepare_task(client: Client, submitter: Address, draft: TaskDraft) -> TaskDraft:
    """Do all that comes before a task is sent.

    Raises as `check_protection_chosen`, `check_draft` and `check_accepted`.
    """
    check_protection_chosen(draft.task)
    draft = await check_draft(client, submitter, draft)
    check_accepted(draft.task, await share_accepting(client, draft.task))
    return draft


async def cancel_task(
    client: Client, key: KeyPair, id: TaskId, *, fee: Amount | None = None, timeout_s: float = 30
) -> Amount | None:
    """End a task. Returns the refund, or None if the current round must be judged first.

    Raises as `require_chapter` and `Client.send_and_wait`.
    """
    await require_chapter(client, "learning", 2, "cancelling")
    return refund_of(await client.send_and_wait(key, CancelTask(id), fee=fee, timeout_s=timeout_s))


async def follow_task(
    client: Client,
    id: TaskId,
    on_round: Callable[[RoundView], None] = lambda _: None,
    *,
    on_wait: Callable[[TaskView], None] = lambda _: None,
    on_sites: Callable[[TaskSites], None] = lambda _: None,
) -> TaskView:
    """Wait until a task has ended. on_round: gets each round when it is closed, from the first.

    on_wait: gets the task once for each round that keeps waiting for contributors.
    on_sites: gets their approvals at the start, while the task waits, and at its end.
    """
    async with closed_rounds(client, id, on_wait, on_sites) as rounds:
        async for round in rounds:
            on_round(round)
    return await client.task(id)


async def explain_round(
    client: Client, id: TaskId, number: int | None = None, *, worker: Address | None = None
) -> RoundExplanation:
    """What each contributor, or only `worker`, has earned. Default: in the last closed round."""
    task = await client.task(id)
    if number is None:
        number = task.round if task.phase in CLOSED else max(0, task.round - 1)
    round = await client.round(id, number)
    income = income_of_round(task.specification, round)
    if worker is not None:
        seats = tuple(seat for seat in income.seats if seat.worker == worker)
        income = replace(income, seats=seats or (unseated(worker),))
    return RoundExplanation(task, round, income)


def plot_task(task: TaskView, rounds: Sequence[RoundView], file_format: str = "png") -> bytes:
    """Closed rounds as a `png`, `svg` or `pdf` file. Raises Invalid(`round_unsettled`)."""
    if not rounds:
        raise Invalid("round_unsettled", "no round of this task is closed yet")
    # Importing matplotlib takes about a second.
    from compute.export.figures import draw_task

    model, asked = task.specification.model, task.specification.rounds
    base = pretrained_of(model)
    shape = base.title if base else f"{model.kind.name} {'–'.join(map(str, model.layers))}"
    title = f"{shape}: {len(rounds)} of {asked} rounds"
    is_regression = model.objective is Objective.REGRESSION
    return draw_task(title, rounds, file_format, is_regression, task.best_round)


async def check_draft(client: Client, submitter: Address, draft: TaskDraft) -> TaskDraft:
    """The draft with its number of test rows, and the preloads of its policies.

    Raises Invalid(`worker_unfit`), and as `require_newest`, `check_shard`, `check_task_offered`
    and `name_policies`.
    """
    await require_newest(client, "a task", "learning")
    task = await count_test_rows(client.blobs, draft.task)
    await _refuse_outdated(client, submitter, draft)
    await check_task_offered(client, task, draft.uploads)
    if task.policies is not None and not task.policies.preloads:
        named = await name_policies(client, task.policies.contracts, task.policies.gas)
        task = replace(task, policies=named)
    return replace(draft, task=task)


async def _refuse_outdated(client: Client, submitter: Address, draft: TaskDraft) -> None:
    """Refuse a task that names a worker which is too old for it, or that would seat one."""
    task, arithmetic = draft.task, await _read_arithmetic(client, draft)
    outdated = []
    for worker in await client.workers():
        obstacle = obstacle_of(worker, submitter, task)
        is_needed = obstacle == "worker_outdated" and bool(task.contributors)
        if is_needed or (obstacle is None and worker.arithmetic < arithmetic):
            outdated.append(format_address(worker.address))
    if outdated:
        # Under older rules, not even a new worker can state what it runs.
        await require_newest(client, "this task", "compute")
        who = describe_outdated("worker", outdated)
        raise Invalid("worker_unfit", f"for this task, {who}. Or name only other contributors")


async def _read_arithmetic(client: Client, draft: TaskDraft) -> int:
    """The version of the exact pass that the contributors of a task need."""
    if pretrained_of(draft.task.model) is None:
        return 1
    from compute.models.recipe import arithmetic_in

    recipe = model_documents(draft.task.model)[0]
    upload = next((blob for blob in draft.uploads if matches(recipe, blob)), None)
    return arithmetic_in([upload or await client.get_blob(recipe, DOCUMENT_BYTES_MAX)])


async def share_accepting(client: Client, task: SubmitTask | ModelRecord) -> Fraction:
    if (base := pretrained_of(task.model)) is None:
        return Fraction(1)
    members = await client.read(list_bases, NoParameters())
    weight = sum(member.weight for member in members if member.bases.covers(base))
    return Fraction(weight, sum(member.weight for member in members))


def check_accepted(task: SubmitTask | ModelRecord, share: Fraction, what: str = "a round") -> None:
    """Raises Invalid(`base_not_accepted`) if validators could not agree on the model's results."""
    base = pretrained_of(task.model)
    if base is not None and not is_quorum(*share.as_integer_ratio()):
        raise Invalid(
            "base_not_accepted",
            f"validators with {float(share):.0%} of the weight accept {base.title}, but {what} "
            "needs more than two thirds; see `aios learn bases`",
        )


def refund_of(status: TransactionStatus) -> Amount | None:
    """None if this transaction has not ended a task."""
    events = status.receipt.events if status.receipt else ()
    return next((event.refunded for event in events if isinstance(event, TaskFinished)), None)


async def find_parent(
    client: Client, name: str, owner: "Address | OwnKeys | None", on_warning: OnWarning
) -> ParentModel:
    """The model that `start_from` names, and its features."""
    from compute.features.api import decode_features, inputs_of
    from compute.sdk.naming import find_model

    record = await find_model(client, name, owner, on_warning=on_warning)
    if record.features is None:
        return record, None
    features = decode_features(await client.get_blob(record.features, DOCUMENT_BYTES_MAX))
    for warning in inputs_of(features).start_warnings:
        on_warning(warning)
    return record, features


def _plan(
    request: TaskRequest, named: Sequence[Address], on_warning: OnWarning
) -> tuple[TaskPlan, SubmitTask, "DividedRows"]:
    from compute.planning.steps import plan_request

    wishes = request.wishes
    if request.test is not None:  # The lack of a test comes first.
        if wishes.masked and not named:
            raise wrong_wish("masked", "needs the address of each --contributor")
        if wishes.protection is None and not wishes.is_private:
            raise wrong_wish("protection", _UNPROTECTED if wishes.per else _PROTECTIONS)
    if request.reading.missing and not wishes.missing:
        wishes = replace(wishes, missing=request.reading.missing)
    request = replace(request, wishes=wishes, contributors=len(named), is_sample=True)
    plan, divided = plan_request(request, on_warning)
    check_contributors(task := make_task(plan, named))
    estimate = f"planned for {plan.rows[0]:,} rows at each contributor (--rows)"
    return replace(plan, choices=(*plan.choices, estimate)), task, divided


def _pack(loaded: "LoadedTable") -> bytes:
    """As Parquet, which keeps the types that the whole file gave its columns."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    sink = pa.BufferOutputStream()
    pq.write_table(loaded.table, sink)
    return bytes(sink.getvalue())
