"""`aios worker budget`: how much privacy the updates of a contributor have cost."""

import math
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import JsonOption, checked, parse_owner
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.session import ask, current, reopen_session
from p2p_aios.cli.worker.options import parse_data
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.learning.budgets import GetBudget, get_budget
from p2p_aios.types.privacy import DELTA_ONE
from p2p_aios.units import FIXED_ONE, Cid


def budget(
    worker: Annotated[
        str | None,
        typer.Argument(
            metavar="[ADDRESS]", help="Show what the chain has recorded for this worker."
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
    as_json: JsonOption = False,
) -> None:
    """Show the ε that all updates so far have cost: for some data, or for a worker.

    After an update without noise, it is unbounded.

    \b
    aios worker budget --data mine.csv
    aios worker budget aios1...
    """
    from compute.privacy.budget import DELTA, check_delta, epsilon_of

    if as_json:
        reopen_session(None, as_json)
    if worker is None and data is None:
        raise typer.BadParameter("name a worker, or data with --data")
    if delta is not None:
        checked(check_delta)(delta)
    costs = {} if data is None else {"data_epsilon": _count(checked(parse_data)(data))}
    fields: dict[str, Any] = {}
    if worker is not None:
        asked = GetBudget(checked(parse_owner)(worker))
        record = ask(lambda client: client.read(get_budget, asked))
        costs["chain_epsilon"], limit = record.spent, record.limit
        fields["limit_epsilon"] = limit and limit.epsilon / FIXED_ONE
        fields["limit_delta"] = limit and limit.delta / DELTA_ONE
    delta = delta or fields.get("limit_delta") or DELTA
    spent = {name: _shown(epsilon_of(cost, delta)) for name, cost in costs.items()}
    emit_fields(spent | {"delta": delta} | fields)


def _count(place: Path | Cid) -> int:
    """Raises Unavailable(`data_missing`), and as `read_cost` and `read_manifest`."""
    from compute.contributor.data.tables import first_chunks
    from compute.privacy.accounts import ACCOUNTS, name_cids, name_place, read_cost
    from p2p_aios.tables.dataset import read_manifest

    if isinstance(place, Path) and not place.exists():
        raise Unavailable("data_missing", f"{place} does not exist")
    names = name_place(place)
    if isinstance(place, Path) and place.is_dir():
        names = names.union(*map(name_cids, map(first_chunks, read_manifest(place).tables)))
    return read_cost(current().home / ACCOUNTS, names)


def _shown(epsilon: float) -> float | str:
    return "unbounded" if math.isinf(epsilon) else math.ceil(epsilon * 10**4) / 10**4
