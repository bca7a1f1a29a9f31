"""What is needed to verify the stored studies of earlier versions of `train-private`."""

from typing import Final

from compute.studies.kinds.train_private.algorithm import ALGORITHM

VERSIONS: Final = {1: ALGORITHM, 2: ALGORITHM, 3: ALGORITHM}
