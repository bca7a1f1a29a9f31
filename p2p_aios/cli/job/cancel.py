"""`aios job cancel`: ends a batch, a training or a single job."""

import re
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.arguments import KeyOption, PassphraseOption, checked, parse_id, unlock
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import show_amount
from p2p_aios.system.terminal import warn
from p2p_aios.units import Hash, format_amount

if TYPE_CHECKING:
    from compute.sdk.buying.cancelling import Cancellation
    from p2p_aios.sdk.client import Client


def cancel(
    job: Annotated[
        str, typer.Argument(metavar="JOB", help="The --out of `aios job run`, or the id of a job.")
    ],
    timeout_s: Annotated[
        float, typer.Option("--timeout", min=0, help="Seconds to wait for what workers hold.")
    ] = 600,
    key: KeyOption = "default",
    passphrase_file: PassphraseOption = None,
) -> None:
    """End a batch, a training or a single job, and get back what is not yet earned.

    A running `aios job run` stops. What a worker already holds is paid if it is delivered in time.
    An id of the RPC's job.run needs $AIOS_TOKEN instead of a key.

    \b
    aios job cancel vectors.parquet
    aios job cancel model
    aios job cancel 3f9c...
    """
    from compute.sdk.buying.cancelling import (
        cancel_batch,
        cancel_job,
        cancel_training,
        cancel_trial,
    )
    from compute.sdk.buying.journal import training_journal_place
    from compute.sdk.buying.outcomes import find_training
    from p2p_aios.sdk.node_jobs import cancel_node_job

    id = Hash(checked(parse_id)(job)) if re.fullmatch("(0x)?[0-9a-fA-F]{64}", job) else None
    is_trial = id and ask(lambda client: find_training(client, id))
    if (
        id
        and not is_trial
        and (of_node := ask(lambda client: cancel_node_job(client, id, timeout_s)))
    ):
        emit_fields({"state": of_node.state.name.lower(), "cost": show_amount(of_node.cost)})
        return
    signer = unlock(key, passphrase_file)

    async def end(client: "Client", wait_s: float) -> "Cancellation":
        if id is not None:
            return await (cancel_trial if is_trial else cancel_job)(client, signer, id, wait_s)
        if training_journal_place(job).is_file():
            return await cancel_training(client, signer, job, wait_s)
        return await cancel_batch(client, signer, job, wait_s)

    ended = ask(lambda client: end(client, 0))
    if ended.locked and timeout_s:
        warn(f"Waiting for work of {format_amount(ended.locked)} AIOS that is under way.")
        later = ask(lambda client: end(client, timeout_s))
        ended = replace(later, fees=max(ended.fees, later.fees))
    emit_fields({name: show_amount(amount) for name, amount in asdict(ended).items()})
    if ended.locked:
        warn("What is locked is paid if it is delivered in time, and else comes back by itself.")
