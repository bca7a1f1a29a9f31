"""`aios model adapt`."""

from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.model.options import FolderOption, ReplaceOption
from p2p_aios.cli.shell.display import emit_fields, emit_json, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.study.printing import print_report


@spread
def adapt(
    model: Annotated[Path, typer.Argument(metavar="MODEL", help="A folder of `aios study train`.")],
    file: Annotated[Path, typer.Argument(metavar="TABLE", help="The site's rows, with labels.")],
    out: FolderOption,
    reading: TableReading,
    may_replace: ReplaceOption = False,
) -> None:
    """Adapt a joint model to one site, by blending it with models of that site's rows.

    It needs no node, and the site need not have taken part. The new folder names its parent. It
    can show the site's rows, so keep it there.

    \b
    aios model adapt model site-va.csv -o model-va
    """
    from compute.sdk.adapting import adapt_model

    with open_progress("adapting") as report:
        adapted = adapt_model(
            model, file, out, options=reading.options(), may_replace=may_replace,
            on_warning=warn, on_progress=report,
        )  # fmt: skip
    if current().is_json:
        result = adapted.shown.result
        figures = {"shares": adapted.shares, "comparison": adapted.comparison}
        emit_json({"folder": str(out), **result.facts, **figures, "warnings": result.warnings})
    else:
        print_report(adapted.shown)
        shares = [f"{name} {100 * share:.0f} %" for name, share in adapted.shares.items()]
        emit_fields({"shares": shares, "folder": str(out)})
