"""`aios model recommend`."""

from typing import Annotated

import typer

from p2p_aios.cli.model.options import LastOption, ModelArgument, ModelFlags
from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import current


@spread
def recommend(
    model: ModelArgument,
    known: Annotated[
        list[str], typer.Argument(metavar="ITEM...", help="The items that somebody has.")
    ],
    flags: ModelFlags,
    top: Annotated[int, typer.Option(min=1, metavar="N", help="Show so many items.")] = 5,
    last: LastOption = False,
    _json: JsonOption = False,
) -> None:
    """Rank the items that go with some known ones, the best first.

    The model must have been trained with --recommend. Every machine gives the same answer.

    \b
    aios model recommend model 1008 1034
    aios model recommend model milk "rye bread" --top 10 --json
    """
    from compute.export.api import Recommender

    ranking = Recommender(flags.load(model, last=last)).recommend(known, top)
    if current().is_json:
        emit_json([{"item": item, "probability": share} for item, share in ranking])
    else:
        print_table(("item", "probability"), [(item, f"{share:.6f}") for item, share in ranking])
