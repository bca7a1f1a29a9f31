"""Makes datasets, and records them on the chain: `aios pump` and `aios data`, for programs.

Only the names in `__all__` are public. Read `client` first. `documents` reads what owners have
published, and `chunks` keeps rows on the storage network. `checker` is the process in which a
validator checks a data card. `training` checks the terms for a training job.
"""

from p2p_aios.pump.order import PumpOrder
from p2p_aios.pump.outlet import IfExists, OutletOrder
from p2p_aios.sdk.datasets.client import DatasetClient, DatasetDetails
from p2p_aios.sdk.datasets.documents import RegisteredDataset

__all__ = [
    "DatasetClient",
    "DatasetDetails",
    "IfExists",
    "OutletOrder",
    "PumpOrder",
    "RegisteredDataset",
]
