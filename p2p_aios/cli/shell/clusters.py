"""Options of commands that can use the operator's Ray cluster."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from compute.cluster.environment import parse_host_port
from p2p_aios.cli.shell.arguments import checked

RayTokenOption = Annotated[
    Path | None,
    typer.Option(
        envvar="AIOS_RAY_TOKEN_FILE",
        help="Token of this cluster, for --ray. Default: $RAY_AUTH_TOKEN, or Ray's own file.",
    ),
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


def check_cluster(address: str, token_file: Path | None) -> None:
    """Check the options of a cluster. Raises typer.BadParameter, and as `check_admission`."""
    from compute.cluster.api import check_own_cluster

    checked(parse_host_port)(address)
    check_own_cluster(address, token_file)
