"""A neural network by federated averaging: an MLP, a PyTorch module, or LoRA on an encoder."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.fedavg import algorithm_v3
from p2p_aios.types.studies import StudyKind

ALGORITHM: Final = replace(algorithm_v3.ALGORITHM, kind=StudyKind("fedavg", 4))
