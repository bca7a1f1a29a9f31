"""The options of `aios study flower`. The command makes `app`, `run_config` and `sites`."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

from compute.studies.options import Flag

if TYPE_CHECKING:
    from compute.flower.child import InstalledApp


@dataclass(frozen=True)
class FlowerOptions:
    """Run a Flower app with masks and without a server. Its code has your rights.

    The app needs its own environment, .venv in its folder. Its ClientApp runs unchanged. Its
    ServerApp runs only until it starts FedAvg, FedAvgM, FedProx, FedAdam, FedYogi or FedAdagrad,
    or a subclass that leaves their aggregation alone.

    \b
    aios study flower ./my-app --contributors 3 --rounds 5 -o result
    aios study flower ./my-app --site north --site south --site east --run-config lr=0.05
    """

    app: "InstalledApp"
    rounds: Annotated[int | None, Flag("", "Default: the ServerApp's.", least=1)] = None
    run_config: Mapping[str, Any] | None = None
    sites: int = 3
    start_from: Annotated[
        Path | str | None,
        Flag(
            "PATH",
            "Start with the weights of a study's folder, or of a safetensors file. The strategy's "
            "moments and context.state begin anew, and rounds count from 1.",
        ),
    ] = None


OPTIONS: Final = FlowerOptions
