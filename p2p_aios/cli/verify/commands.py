"""`aios verify`: repeats calculations of the chain, and compares the results."""

import os
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.agent.receipts import verify_answer
from p2p_aios.cli.fairness.options import RecordArgument, StandardOption, find_number
from p2p_aios.cli.shell.arguments import checked, parse_short_id
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_progress, open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.table_options import EncodingOption
from p2p_aios.cli.shell.verdicts import tell_trust, tell_verdict, trust_node
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.system.terminal import say
from p2p_aios.units import Epoch, Hash, format_amount

if TYPE_CHECKING:
    from compute.verify.api import AuditVerification, FolderVerification
    from compute.verify.study import StudyVerification
    from p2p_aios.sdk import Client


app = new_group("Repeat calculations of the chain, and compare the results.")
app.command("answer")(verify_answer)


@app.command("round")
def verify_round(
    task: Annotated[
        bytes,
        typer.Option(parser=checked(parse_short_id), metavar="ID", help="Id of the learning task."),
    ],
    number: Annotated[int, typer.Option("--round", min=0, help="Number of the round, from 0.")],
) -> None:
    """Calculate a settled round again. Status 1 means that the result differs.

    The node must prove what it says about the round, and all data must match its hash. In a masked
    round, the sum of each group is calculated again.

    \b
    aios verify round --task 5f0c… --round 7
    """
    from compute.verify.api import verify_settled_round

    trusted = trust_node()
    found = ask(lambda client: verify_settled_round(client, Hash(task), number), checked=trusted)
    result = {
        "task": task.hex(),
        "round": number,
        "verified": not found.differences,
        "differences": list(found.differences),
        "replayable": found.result is not None,
        "sums": found.sums,
        "result": None if found.result is None else schema.to_json(found.result),
        "contributors": [format_address(address) for address in found.contributors],
    }
    tell_verdict(result, f"round {number}: {found.confirmed}", found.differences)


@app.command("model")
def verify_model(
    folder: Annotated[
        Path | None,
        typer.Argument(metavar="[FOLDER]", help="A model folder. Its check needs no node."),
    ] = None,
    task: Annotated[
        bytes | None,
        typer.Option(parser=checked(parse_short_id), metavar="ID", help="Id of the learning task."),
    ] = None,
    data: Annotated[
        Path | None,
        typer.Option("--retrain", metavar="DATA", help="Repeat a training job from this data."),
    ] = None,
    part: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="With --retrain: repeat only this part, from 1."),
    ] = None,
    encoding: EncodingOption = "",
) -> None:
    """Follow a model back to its data: calculate all rounds again, and check each record.

    The owners of the datasets can also compare their content, with `aios data verify`. With a
    checkpoint from before the task, the node must prove what it says. Status 1 means that something
    differs.

    A folder is checked with its own proofs: all its files, also the card. If it was exported with
    its rounds, they are calculated again, too. The command prints the proven figures, and names
    what it has not checked. A model of `aios study train` is checked against its sites' signatures.
    One of `aios job run train` is checked against its last state, and --retrain repeats all its
    trials. Status 3 means that nothing differs, but that nothing proves the folder either.

    \b
    aios verify model --task 5f0c…
    aios verify model model
    aios verify model model --retrain houses.csv
    """
    if part is not None and data is None:
        raise typer.BadParameter("--part needs the data: give --retrain DATA")
    if encoding and data is None:
        raise typer.BadParameter("--encoding needs the data: give --retrain DATA")
    if data is not None:
        if folder is None or task is not None:
            raise typer.BadParameter("--retrain needs a model folder, and no --task")
        _retrain(folder, data, part, encoding)
        return
    if folder is not None and task is None:
        _verify_folder(folder)
        return
    if folder is not None or task is None:
        raise typer.BadParameter("give either a model folder or --task")
    _verify_task(Hash(task))


def _verify_task(task: Hash) -> None:
    from compute.verify.api import draw_trace, trace_model
    from p2p_aios.cli.shell.console import TextConsole
    from p2p_aios.types.model import is_exact

    # The committee that the node names now cannot prove earlier blocks.
    trusted = current().read_trusted()
    with open_progress("calculating the rounds") as report:
        found = ask(lambda client: trace_model(client, task, report), checked=trusted)
    if not current().is_json:
        TextConsole().print(draw_trace(found, {}), soft_wrap=True)
    model = ask(lambda client: client.task(task), checked=trusted).specification.model
    good = "every step follows from the one below it"
    if not is_exact(model):
        good += "; the scores and the values of the updates are not replayable, and not checked"
    result = {"verified": not found.differences, "replayable": is_exact(model)}
    tell_verdict(result | schema.to_json(found), good, found.differences)


def _verify_folder(folder: Path) -> None:
    from compute.verify.api import prove_model_again, verify_folder

    trusted, prove_model = current().read_trusted(), partial(_ask_checked, prove_model_again)
    with open_progress("calculating the rounds") as report:
        outcome = verify_folder(
            folder,
            trusted,
            report,
            prove_again=prove_model,
            prove_study=_prove_study,
            prove_trainings=_prove_trainings,
        )
    _tell_model(outcome)


def _retrain(folder: Path, data: Path, part: int | None, encoding: str) -> None:
    from compute.sdk.retraining import verify_training

    trusted = current().read_trusted()
    with open_steps() as show:
        outcome = verify_training(
            folder,
            data,
            trusted,
            part=part,
            encoding=encoding,
            on_step=show,
            prove_trainings=_prove_trainings,
        )
    _tell_model(outcome)


def _tell_model(outcome: "FolderVerification") -> None:
    standing = "claimed" if outcome.trusts in ("folder", "nobody") else "proven"
    datasets = []
    if (training := outcome.training) is not None:
        datasets = [f"its submitter names the dataset {id.hex()}" for id in training.datasets]
        if training.is_repeated:
            standing = "repeated"
        elif standing == "proven":  # Only the workers' agreement is, and not their calculation.
            standing = "claimed" if outcome.differences else "recorded"
    figures = [f"{standing} {figure}" for figure in outcome.figures]
    _tell_folder(outcome, [*figures, *datasets], outcome.warnings)


def _prove_trainings(ids: Sequence[Hash]) -> Any:
    from compute.fitting.folder.api import prove_trainings

    return _ask_checked(partial(prove_trainings, from_genesis=False), ids)


def _prove_study(study: Hash) -> Any:
    from compute.verify.study import prove_study_again

    return _ask_checked(prove_study_again, study)


def _ask_checked[T](prove: Callable[["Client", Any], Awaitable[T]], subject: object) -> T:
    return ask(lambda client: prove(client, subject), checked=current().read_trusted())


def _tell_folder(
    outcome: "FolderVerification | StudyVerification",
    figures: Sequence[str] = (),
    warnings: Sequence[str] = (),
) -> None:
    if not current().is_json:
        for site in outcome.sites:
            say(f"signed by {format_address(site.address)} ({site.name})")
        for figure in figures:
            say(figure)
        for subject in outcome.checked:
            say(f"checked: {subject}")
        for subject in outcome.unchecked:
            say(f"not checked: {subject}")
    if not (current().is_json or outcome.differences):
        if outcome.trusts != "nobody":
            tell_trust(outcome.trusts, outcome.chain)
        for warning in warnings:
            warn(warning)
    result = {"verified": outcome.is_verified, "unproven": list(outcome.unproven)}
    result |= schema.to_json(outcome)
    tell_verdict(result, outcome.confirmed, outcome.differences, outcome.unproven)


@app.command("study")
def verify_study(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="The folder of a study.")],
    key_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="The study's key, from a site: repeat every step, too."),
    ] = None,
) -> None:
    """Check a study's report and tables against the sites' signatures and the chain, offline.

    Status 1 means that something differs, and status 3 that the proofs need --checkpoint. The
    command names what it has not checked.

    \b
    aios verify study odds
    aios verify study odds --key-file odds.key
    """
    from compute.verify.study import read_study_key, verify_study

    trusted = current().read_trusted()
    key = None if key_file is None else read_study_key(key_file)
    with open_progress("repeating the steps") as report:
        found = verify_study(folder, trusted, key=key, on_progress=report, prove_again=_prove_study)
    _tell_folder(found)


@app.command("job")
def verify_job(
    output: Annotated[
        str,
        typer.Argument(
            metavar="OUTPUT", help="What `aios job run` has written, or an id of job.run."
        ),
    ],
    source: Annotated[
        list[str] | None,
        typer.Option(
            "--input", metavar="FILE|FOLDER", help="Each input, in order. Default: where it was."
        ),
    ] = None,
    model: Annotated[
        str | None, typer.Option(metavar="NAME|FOLDER", help="The model. Default: where it was.")
    ] = None,
    sample: Annotated[
        int | None,
        typer.Option(
            min=0, metavar="N", help="Rows to repeat. Default: 64, or all of a local run."
        ),
    ] = None,
    is_whole: Annotated[bool, typer.Option("--all", help="Repeat all rows.")] = False,
    downloaded: Annotated[
        list[Path] | None,
        typer.Option(metavar="FILE", help="Also check this output or error file of the Batch API."),
    ] = None,
    encoding: EncodingOption = "",
) -> None:
    """Check the output of a batch, and calculate random rows again. Status 1 means a difference.

    The node must prove the job of each part. Every cell must follow from the input and from the
    results that the workers have committed. The output of --local needs no node. That of
    a confidential job needs OUTPUT.job.key beside it; neither the key nor a row is sent.

    \b
    aios verify job vectors.parquet
    aios verify job predictions.csv --input new.csv --model model --all
    """
    if is_whole and sample is not None:
        raise typer.BadParameter("give either --sample or --all")
    import trio

    from compute.verify.batch import is_local_run, verify_job, verify_node_job

    if os.path.exists(output) or not re.fullmatch("[0-9a-f]{64}", output):
        check = partial(verify_job, output=output)
        trusted = None if is_local_run(output) else trust_node()
    else:
        check = partial(verify_node_job, id=Hash(bytes.fromhex(output)))
        trusted = trust_node()
    if is_whole or sample is not None:
        check = partial(check, sample=sample)
    check = partial(check, downloaded=downloaded or (), encoding=encoding)
    with open_progress("checking the rows") as report:
        check = partial(check, source=source, model=model, on_progress=report)
        found = trio.run(check, None) if trusted is None else ask(check, checked=trusted)
    result = {"verified": not found.differences, **asdict(found)}
    if not current().is_json:
        say(f"model: {found.model}, with the hash {found.model_hash}")
        if found.is_confidential and found.workers:
            say(f"workers: {', '.join(found.workers)}")
    tell_verdict(result, found.confirmed, found.differences)
    if trusted is not None and not current().is_json:
        tell_trust("client", trusted.chain_id)


@app.command("fairness")
def verify_fairness(model: RecordArgument, standard: StandardOption) -> None:
    """Calculate the audit of a model again. Status 1 means that the counts differ.

    The node must prove the model, the standard and the verdict. `aios verify model` repeats the
    reports of a task.

    \b
    aios verify fairness income --standard 1
    """
    from compute.verify.api import verify_audit

    async def run(client: "Client") -> "AuditVerification":
        return await verify_audit(client, await find_number(client, model), standard)

    repeated = ask(run, checked=trust_node())
    verdict, differences = repeated.verdict, repeated.differences
    result = {"verified": not differences, "differences": list(differences)}
    confirmed = "the counts are as on the chain"
    if verdict.finding and verdict.finding.unfit:
        confirmed = f"nothing can be counted here either ({verdict.finding.unfit})"
    status = verdict.status.name.lower()
    good = f"model {verdict.model} under standard {standard}: {status}, and {confirmed}"
    tell_verdict(result | {"verdict": schema.to_json(verdict)}, good, differences)


@app.command("supply")
def verify_supply() -> None:
    """Count all coins in the state at one height. Status 1 means that the sum is wrong.

    The sum must match eq. (10) of the paper. The node must prove all records, so it cannot change
    or hide any.

    \b
    aios verify supply --checkpoint checkpoint.json
    """
    from compute.verify.supply import audit_supply

    trusted = trust_node()
    with open_progress("reading the state") as progress:
        found = ask(lambda client: audit_supply(client, progress), checked=trusted)
    supply = found.supply
    result = {
        "supply_ok": not found.differences,
        "differences": list(found.differences),
        "records": found.records,
        "supply": schema.to_json(supply),
    }
    good = (
        f"height {supply.height}: {format_amount(supply.circulating)} AIOS circulating and "
        f"{format_amount(supply.reserve)} in reserve; every unit found in {found.records:,} records"
    )
    tell_verdict(result, good, found.differences)


@app.command("epoch")
def verify_epoch(
    number: Annotated[int, typer.Argument(metavar="EPOCH", min=0)],
) -> None:
    """Calculate the rewards of an epoch again. Status 1 means that somebody got another amount.

    The node must prove all scores and rewards, so it cannot change or hide any. A checkpoint must
    be older than the epoch.

    \b
    aios verify epoch 12 --checkpoint checkpoint.json
    """
    from compute.verify.epochs import verify_epoch

    # The committee that the node names now cannot prove earlier blocks.
    trusted = current().read_trusted()
    found = ask(lambda client: verify_epoch(client, Epoch(number)), checked=trusted)
    result = {
        "epoch": number,
        "verified": not found.differences,
        "differences": list(found.differences),
        "contributors": found.contributors,
        "paid": str(found.paid),
        "returned": str(found.returned),
    }
    good = f"{found.contributors} contributors got {format_amount(found.paid)} AIOS, as they earned"
    tell_verdict(result, good, found.differences)
