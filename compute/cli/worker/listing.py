"""`aios worker list` and `aios worker retire`."""

from typing import TYPE_CHECKING, Annotated

import typer

from p2p_aios.cli.shell.display import emit_fields, emit_table, text_of
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.queries import Workers
from p2p_aios.types.compute import RetireWorker, WorkerLeft
from p2p_aios.units import Amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


def list_all() -> None:
    """List all workers, with their homes, the kinds of job they accept, and their bonds.

    \b
    aios worker list
    """
    workers = ask(lambda client: client.workers())
    columns = ("address", "home", "kinds", "submitters", "held", "capacity", "speed", "bond")
    emit_table(workers, Workers, columns)


@spread
def retire(
    signing: Signing,
    is_drained: Annotated[
        bool, typer.Option("--drain", help="Wait until the worker has finished its work.")
    ] = False,
) -> None:
    """Retire a worker: it gets no new work, but must finish what it has.

    The bond comes back when this is done: at once, or at the end of a round. Then stop `aios worker
    join`. If you start it again, it registers again.

    \b
    aios worker retire --key alice --drain
    """
    if is_drained:
        _drain(signing)
    else:
        submit(signing, RetireWorker())


def _drain(signing: Signing) -> None:
    if signing.no_wait:
        raise typer.BadParameter("--drain and --no-wait contradict each other")
    key = signing.unlock()
    fee = None if signing.fee is None else Amount(signing.fee)

    async def run(client: "Client") -> tuple[int, Amount]:
        # Subscribe first: an idle worker leaves in the same block.
        async with client.subscribe_events(["WorkerLeft"], format_address(key.address)) as found:
            await client.send_and_wait(key, RetireWorker(), fee=fee, timeout_s=signing.timeout_s)
            typer.echo("retired; waiting until the worker has finished its work", err=True)
            notice = await anext(found)
        assert isinstance(notice.event, WorkerLeft)
        return notice.height, notice.event.bond

    height, bond = ask(run)
    emit_fields({"left_at": f"height {height}", "bond": text_of(bond, Amount)})
