"""`aios worker budget`: how much privacy the updates of a contributor have cost."""

import math
from typing import Annotated

import typer

from compute.contributor.owner.api import find_account
from compute.privacy.budget import DELTA, check_delta, epsilon_of
from p2p_aios.cli.shell.arguments import JsonOption, checked, parse_owner
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.table_options import EncodingOption
from p2p_aios.cli.worker.options import parse_data
from p2p_aios.types.privacy import DELTA_ONE
from p2p_aios.units import FIXED_ONE


def budget(
    worker: Annotated[
        str | None,
        typer.Argument(
            metavar="[ADDRESS|KEY]", help="Show what the chain has recorded for this worker."
        ),
    ] = None,
    data: Annotated[
        str | None,
        typer.Option(
            metavar="FILE|DATASET|CID", help="Show what this machine has counted for this data."
        ),
    ] = None,
    delta: Annotated[
        float | None, typer.Option(help="δ for ε. Default: that of the worker's limit, or 1e-6.")
    ] = None,
    encoding: EncodingOption = "",
    _json: JsonOption = False,
) -> None:
    """Show the ε that all updates so far have cost: for some data, or for a worker.

    After an update without noise, it is unbounded.

    \b
    aios worker budget --data mine.csv
    aios worker budget aios1...
    """
    from compute.sdk.learning import find_budget

    if worker is None and data is None:
        raise typer.BadParameter("name a worker, or data with --data")
    if delta is not None:
        checked(check_delta)(delta)
    costs, limit = {}, None
    if data is not None:
        account = find_account(current().home, checked(parse_data)(data), encoding)
        costs["data_epsilon"], limit = account.cost, account.limit
    if worker is not None:
        address = checked(parse_owner)(worker)
        record = ask(lambda client: find_budget(client, address))
        costs["chain_epsilon"], limit = record.spent, limit or record.limit
    limits = {
        "limit_epsilon": limit and limit.epsilon / FIXED_ONE,
        "limit_delta": limit and limit.delta / DELTA_ONE,
    }
    delta = delta or (DELTA if limit is None else limit.delta / DELTA_ONE)
    spent = {name: _shown(epsilon_of(cost, delta)) for name, cost in costs.items()}
    emit_fields(spent | {"delta": delta} | limits)


def _shown(epsilon: float) -> float | str:
    return "unbounded" if math.isinf(epsilon) else math.ceil(epsilon * 10**4) / 10**4
