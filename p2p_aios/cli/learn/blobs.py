"""`aios learn base` and `aios learn shard`: create the files for a learning task.

Numpy is imported where it is used, because `aios learn --help` loads this file.
"""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.blob.files import write_file
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.model_options import ActivationOption, KindOption, parse_model
from p2p_aios.codec.cid import cid_of, format_cid


def base(
    layers: Annotated[
        str,
        typer.Option(
            "--layers",
            metavar="N,N,…",
            help="Widths of the layers, from inputs to outputs: 64,64,10.",
        ),
    ],
    kind: KindOption = "mlp",
    activation: ActivationOption = "relu",
    module: Annotated[
        str,
        typer.Option(metavar="PATH", help="For torch: the PyTorch module, e.g. nets.small:Net."),
    ] = "",
    seed: Annotated[
        str, typer.Option(metavar="TEXT", help="The same seed gives the same parameters.")
    ] = "aios",
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path("base.bin"),
) -> None:
    """Create a base model from a seed. Anyone can create the same one again.

    \b
    aios learn base --layers 64,64,10 --out base.bin
    aios learn base --model linear --layers 64,10 --seed mine
    aios learn base --model logistic --layers 30,1
    aios learn base --model torch --module nets.small:Net --layers 64,10
    """
    from compute.exact.parameters import write_parameters
    from compute.models.initial import initial_parameters
    from compute.models.permission import allowing
    from compute.models.torch_module import count_module_parameters

    spec = checked(parse_model)(kind, layers, activation)
    # Whoever runs this command wants the module to run.
    with allowing([module]):
        if module:
            spec = replace(spec, module=module, size=count_module_parameters(module))
        parameters = initial_parameters(spec, seed.encode())
    blob = write_parameters(parameters)
    write_file(out, blob)
    emit_fields(
        {
            "file": str(out),
            "cid": format_cid(cid_of(blob)),
            "parameters": len(parameters),
            "bytes": len(blob),
            "seed": seed,
        }
    )


def shard(
    data: Annotated[
        Path,
        typer.Argument(metavar="DATA.npz", help="Rows: x (rows × columns) and y (class numbers)."),
    ],
    out: Annotated[Path, typer.Option("--out", "-o", help="File to write.")] = Path("test.bin"),
) -> None:
    """Create a test shard: public rows with which validators score each new model.

    The class numbers start from 0. The number of columns must match the inputs of the model.

    \b
    aios learn shard digits-test.npz --out test.bin
    """
    from compute.exact.shard import make_shard, write_shard
    from compute.models.local_data import load_local_data

    rows = load_local_data(data)
    blob = write_shard(make_shard(rows.x, rows.y))
    write_file(out, blob)
    emit_fields(
        {
            "file": str(out),
            "cid": format_cid(cid_of(blob)),
            "rows": len(rows.y),
            "columns": rows.x.shape[1],
            "classes": int(rows.y.max()) + 1,
            "bytes": len(blob),
        }
    )
