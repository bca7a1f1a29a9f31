"""The options of `aios study train`, to which its variants add theirs."""

from dataclasses import dataclass
from typing import Final

from compute.studies.training.options import LeaveSiteOutOption, TableTraining


@dataclass(frozen=True)
class TrainOptions(TableTraining):
    """Train a joint model: gradient-boosted trees, a linear model, or a neural network.

    The exact histograms of trees show single rows, labels included, to the other sites.
    So can the averaged updates of a network, and without --epsilon the scores of any classifier.

    \b
    aios study train site-*.csv --label disease -o model
    aios study train site-*.csv --label disease --epsilon 1 --schema schema.toml
    aios study train site-*.csv --label disease --model mlp --hidden 64,32
    aios study train farm-a/ farm-b/ farm-c/ --base facebook/dinov2-small -o leaves
    """

    leave_site_out: LeaveSiteOutOption = False


OPTIONS: Final = TrainOptions
