"""`aios learn submit`, `cancel` and `bases`, and what a submitter is told before paying."""

from collections import Counter, defaultdict
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.planning.api import describe_masking, describe_protection
from compute.privacy.budget import MEANINGFUL_MAX, is_private_task
from p2p_aios.cli.learn.options import PurposeOption, SiteTableOption
from p2p_aios.cli.learn.rounds import some_of, tell_rounds
from p2p_aios.cli.learn.sites import ask_private, describe_sites, site_name
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.arguments import IdArgument
from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Unavailable
from p2p_aios.ledger.api import NoParameters, list_bases
from p2p_aios.system.terminal import say, warn
from p2p_aios.types.learning import CancelTask, SubmitTask
from p2p_aios.types.model import is_exact, pretrained_of
from p2p_aios.types.pretrained import NO_BASES, AcceptedBases
from p2p_aios.units import FIXED_ONE, Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.learning import TaskPreview

ROWS_FEW: Final = 100
"""With fewer test rows in a round, many honest updates of a typical task seem to do harm."""
PUBLIC_ROWS: Final = "public test rows: everybody can read them, and contributors can train on them"
MEMBERS_ROWS: Final = "all members of the network can read the test rows, the updates and the model"
_OBSTACLES: Final = {
    "not_named": "the task does not name them",
    "kind_not_allowed": "they do not train",
    "submitter_not_allowed": "they do not train for your account",
    "worker_outdated": "they must update AIOS and join again",
    "protection_too_weak": "they demand at least clip={:g},noise={:g}",
    "base_not_allowed": "they have not allowed the pretrained model",
    "privacy_budget_spent": "their privacy budget does not last for one round",
    "examiner": "they are examiners of the task",
    "unknown_worker": "they are named, but have not joined",
}


@spread
def submit_task(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Task file, in TOML or JSON.")],
    signing: Signing,
    is_followed: Annotated[
        bool,
        typer.Option("--follow", "-f", help="Print each round, and save the model at the end."),
    ] = False,
    save: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Follow the task, and save its model here. Default: beside the task file.",
        ),
    ] = None,
    purpose: PurposeOption = "",
    site_table: SiteTableOption = "",
) -> None:
    """Submit a learning task from a file. Its id is the id of the transaction.

    The base model, the test rows and the features are uploaded first, and become public. The chain
    locks the budget and the price of all rounds. The rest of both comes back at the end.
    `aios learn new` writes the file for a table, and `aios learn example` explains all fields.

    \b
    aios learn new --test public.csv --label income --rows 10000 --epsilon 8
    aios learn submit task.toml --key alice --follow
    """
    from compute.sdk.learning import (
        ParentModel,
        find_parent,
        prepare_task,
        preview_task,
        read_task,
        with_request,
    )

    warnings: list[str] = []

    def tell(text: str) -> None:
        warnings.append(text)
        warn(text)

    def find(name: str) -> ParentModel:
        return ask(lambda client: find_parent(client, name, own_keys(signing.address), tell))

    written = read_task(file, find, tell)
    written = replace(written, task=with_request(written.task, purpose, site_table))
    if save is not None:
        from compute.export.api import check_place

        check_place(save)
    submitter = signing.address
    draft = ask(lambda client: prepare_task(client, submitter, written))
    is_private = ask(ask_private)
    if not current().is_json:
        if not draft.task.examiners:
            tell_trust(draft.task, is_private)
        _tell_terms(
            draft.task, ask(lambda client: preview_task(client, submitter, draft)), is_private
        )
    elif draft.task.test_shard is not None:
        tell(MEMBERS_ROWS if is_private else PUBLIC_ROWS)
    id = submit(signing, draft.task, draft.uploads, shows_fee=not is_private, warnings=warnings)
    if is_followed or save is not None:
        _follow(id)
        # There is no place beside a pipe, or beside a link such as /dev/stdin.
        beside = file.parent if file.is_file() and not file.is_symlink() else Path()
        _save(id, save or beside / f"model-{id.hex()[:8]}", save is not None, written.warnings)
    elif not signing.no_wait:
        _warn_of_sites(id)


def _warn_of_sites(id: Hash) -> None:
    from compute.sdk.following import list_sites

    task = ask(lambda client: client.task(id))
    for line in describe_sites(ask(lambda client: list_sites(client, task))):
        warn(line)


@spread
def cancel(id: IdArgument, signing: Signing) -> None:
    """End your task, and get the rest of its coins back. Its best model so far stays.

    If updates of the current round can be public, that round is still judged and paid.

    \b
    aios learn cancel 3f9c... --key alice
    """
    from compute.sdk.learning import refund_of
    from p2p_aios.sdk.chapters import require_chapter

    ask(lambda client: require_chapter(client, "learning", 2, "cancelling"))
    is_private = ask(ask_private)
    sent = submit(signing, CancelTask(Hash(id)), shows_fee=not is_private)
    if signing.no_wait or current().is_json:
        return
    refund = refund_of(ask(lambda client: client.transaction(sent)))
    if is_private:
        say("the task ends with its current round" if refund is None else "the task has ended")
        return
    if refund is not None:
        say(f"the task has ended, and {format_amount(refund)} AIOS are back")
        return
    locked = format_amount(ask(lambda client: client.task(Hash(id))).remaining)
    say(f"the task ends with its current round. It holds {locked} AIOS; what is left comes back")


def bases() -> None:
    """List the pretrained models that validators and contributors accept.

    A model has the id that `aios model pull` shows.

    \b
    aios learn bases
    """
    members = ask(lambda client: client.read(list_bases, NoParameters()))
    workers = ask(lambda client: client.workers())
    if current().is_json:
        named = [
            {"address": format_address(w.address), "bases": schema.to_json(w.bases)}
            for w in workers
            if w.bases
        ]
        emit_json({"validators": list(map(schema.to_json, members)), "contributors": named})
        return
    weights: Counter[str] = Counter()
    for member in members:
        weights.update(dict.fromkeys(_bases_in(member.bases), member.weight))
    counts = Counter(name for worker in workers for name in _bases_in(worker.bases or NO_BASES))
    whole = sum(member.weight for member in members)
    rows = [(n, f"{weights[n] / whole:.0%}", str(counts[n])) for n in sorted({*weights, *counts})]
    print_table(("base", "weight of validators", "contributors"), rows)


def _bases_in(accepted: AcceptedBases) -> set[str]:
    owners = (f"{name}/*, to {accepted.parameters_max:,} parameters" for name in accepted.owners)
    return {*(id.hex() for id in accepted.ids), *owners}


def tell_trust(task: SubmitTask, is_private: bool = False) -> None:
    """Print what the scores of a task are worth."""
    count = len(task.examiners)
    warn(
        f"examined by {count}: the test rows of a round are secret until the updates are fixed"
        if count
        else (MEMBERS_ROWS if is_private else PUBLIC_ROWS)
    )
    if task.test_rows < ROWS_FEW:
        fate = "count" if is_private else "are paid"
        warn(f"only {task.test_rows} test rows in a round: chance decides which updates {fate}")
    if not is_exact(task.model):
        warn("not replayable: a PyTorch module has no exact scores")


def _tell_terms(task: SubmitTask, preview: "TaskPreview", is_private: bool = False) -> None:
    """Print what a task locks, and who can take part."""
    for_rows = f", {format_amount(preview.examiners_price)} for examiners" if task.examiners else ""
    cost = (
        f"this locks {format_amount(preview.locked)} AIOS: {format_amount(task.budget)} for "
        f"contributors{for_rows} and {format_amount(preview.validators_price)} for validators in "
        f"each of {task.rounds} rounds; the rest comes back at the end"
    )
    if not is_private:
        warn(cost)
    if task.examiners:
        tell_trust(task)
    warn(f"protection: {describe_protection(task)}")
    for line in describe_masking(task):
        warn(line.partition(" (--")[0])
    if (base := pretrained_of(task.model)) is not None:
        warn(f"validators with {float(preview.accepting):.0%} of the weight accept {base.title}")
    partly = {address: rounds for address, rounds in preview.budget_rounds.items() if rounds}
    able = [*map(site_name, preview.willing)] + [
        f"{site_name(address)} (its privacy budget lasts for {rounds} of {task.rounds} rounds)"
        for address, rounds in partly.items()
    ]
    warn(f"can take part: {some_of(able) or 'nobody'}")
    if able and not is_private_task(task):
        warn(
            f"this task has neither masks nor an ε of at most {MEANINGFUL_MAX}, so a contributor "
            "declines it unless its owner has agreed to that"
        )
    if able and task.masking is not None:
        warn(
            "by default, a contributor declines a masked task unless its owner has named the "
            "others with --partner, or approves the task"
        )
    if able and task.features is not None and not is_private:
        warn("their columns are not known yet: one that lacks a column declines in the first round")
    by_obstacle: dict[str, list[str]] = defaultdict(list)
    for address, code in preview.obstacles.items():
        if address in partly:
            continue
        why, worker = _OBSTACLES.get(code, code), preview.workers.get(address)
        if worker is not None and (least := worker.protection) is not None:
            why = why.format(least.clip / FIXED_ONE, least.noise / FIXED_ONE)
        by_obstacle[why].append(site_name(address))
    for why, addresses in by_obstacle.items():
        warn(f"cannot, because {why}: {some_of(addresses)}")


def _follow(id: Hash) -> None:
    try:
        ask(lambda client: tell_rounds(client, id))
    except* Unavailable, KeyboardInterrupt:
        warn(f"the task goes on without you: see `aios learn follow {id.hex()[:12]}`")
        raise


def _save(id: Hash, folder: Path, is_required: bool, warnings: tuple[str, ...]) -> None:
    """Save the model of a finished task. A failure is an error only if the user asked for it."""
    from compute.sdk.models import export_model

    try:
        ask(lambda client: export_model(client, id, folder, warnings=warnings))
    except AiosError as fault:
        warn(f"the model is not saved: {fault.message}. Try `aios model export {id.hex()}` soon")
        if is_required:
            raise
    else:
        # With --json, each line of the output after the first is a round.
        say(f"the model is saved in {folder}", is_aside=current().is_json)
