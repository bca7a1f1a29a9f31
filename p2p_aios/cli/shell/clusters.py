"""Options of commands that can use the operator's Ray cluster."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from compute.cluster.environment import parse_host_port
from p2p_aios.cli.shell.arguments import checked

RayTokenOption = Annotated[
    Path | None,
    typer.Option(envvar="AIOS_RAY_TOKEN_FILE", help="Token of this cluster, for --ray."),
]


@dataclass(frozen=True, slots=True)
class Clustered:
    """Options that name a cluster."""

    ray: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Read on all machines of your Ray cluster. They get the password of the database.",
        ),
    ] = None
    ray_token_file: RayTokenOption = None


def require_token(address: str, token_file: Path | None) -> Path:
    """Check the options of a cluster. Raises typer.BadParameter."""
    if token_file is None:
        raise typer.BadParameter("--ray needs the token of the cluster: --ray-token-file")
    checked(parse_host_port)(address)
    return token_file
