"""`aios worker list` and `aios worker retire`."""

from typing import TYPE_CHECKING, Annotated, get_type_hints

import typer

from p2p_aios.cli.shell.display import emit, emit_fields, print_table, text_of
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.queries import Workers, WorkerView
from p2p_aios.system.terminal import warn
from p2p_aios.types.compute import RetireWorker, WorkerLeft
from p2p_aios.types.protection import Protection
from p2p_aios.units import FIXED_ONE, Amount

if TYPE_CHECKING:
    from p2p_aios.sdk.client import Client


def list_all() -> None:
    """List all workers: their homes, kinds of job, bonds, and the least protection they accept.

    \b
    aios worker list
    """
    workers = ask(lambda client: client.workers())
    columns = ("address", "home", "kinds", "submitters", "held", "capacity", "speed", "bond")
    if current().is_json:
        emit(workers, Workers)
        return
    hints = get_type_hints(WorkerView, include_extras=True)
    rows = [
        [
            *(text_of(getattr(worker, column), hints[column]) for column in columns),
            protection_text(worker.protection),
        ]
        for worker in workers
    ]
    print_table((*columns, "protection"), rows)


def protection_text(least: Protection | None) -> str:
    if least is None or not least.clip:
        return "-" if least is None else "none"
    return f"clip {least.clip / FIXED_ONE:g}, noise {least.noise / FIXED_ONE:g}"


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
            warn("retired; waiting until the worker has finished its work")
            notice = await anext(found)
        assert isinstance(notice.event, WorkerLeft)
        return notice.height, notice.event.bond

    height, bond = ask(run)
    emit_fields({"left_at": f"height {height}", "bond": text_of(bond, Amount)})
